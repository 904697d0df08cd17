// objectload uses a cluster as a large Kubernetes does, with etcd's own client. It creates the objects, and then updates
// them by transactions, watches them on each member, lists them in pages, and compacts.
//
// It prints one line of JSON when the objects exist. Each line of its input sets a rate of updates ("max" has no pauses,
// and 0 stops them), and is answered with the figures since the last one. A call that fails is counted, because members
// get killed. A wrong response ends the program with 1.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"math"
	"os"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
)

const callDeadline = 30 * time.Second

var (
	addresses  = flag.String("addresses", "", "host:port of the members, with commas; the calls take turns")
	objects    = flag.Int("objects", 20000, "the number of objects, at least 64")
	valueBytes = flag.Int("value-bytes", 6000, "the size of an object")
)

// A period is the time between two lines of the input.
type period struct {
	begun     time.Time
	rate      float64
	started   int
	latencies []time.Duration
	events    int
	failures  int
	failure   string
}

var (
	lock    sync.Mutex
	current = &period{begun: time.Now()}
)

func note(change func(*period)) {
	lock.Lock()
	defer lock.Unlock()
	change(current)
}

// failed counts an error, and pauses after one.
func failed(err error) bool {
	if err != nil {
		note(func(p *period) { p.failures, p.failure = p.failures+1, err.Error() })
		time.Sleep(20 * time.Millisecond)
	}
	return err != nil
}

// nextTurn waits until an update is due. Its latency counts from then, also if no worker was free.
func nextTurn() (due time.Time) {
	for due.IsZero() {
		note(func(p *period) {
			if math.IsInf(p.rate, 1) {
				due = time.Now()
			} else if p.rate > 0 {
				due = p.begun.Add(time.Duration(float64(p.started) / p.rate * float64(time.Second)))
				p.started++
			}
		})
		if due.IsZero() {
			time.Sleep(20 * time.Millisecond)
		}
	}
	time.Sleep(time.Until(due))
	return due
}

// begin ends the current period, and prints its figures.
func begin(rate float64) {
	lock.Lock()
	ended := current
	current = &period{begun: time.Now(), rate: rate}
	lock.Unlock()
	slices.Sort(ended.latencies)
	quantile := func(part float64) float64 {
		if len(ended.latencies) == 0 {
			return 0
		}
		return ended.latencies[int(part*float64(len(ended.latencies)-1))].Seconds() * 1000
	}
	check(json.NewEncoder(os.Stdout).Encode(map[string]any{
		"seconds": time.Since(ended.begun).Seconds(), "writes": len(ended.latencies), "events": ended.events,
		"p99_ms": quantile(0.99), "max_ms": quantile(1), "failures": ended.failures, "failure": ended.failure,
	}))
}

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func call[Response any](send func(context.Context) (Response, error)) (Response, error) {
	ctx, cancel := context.WithTimeout(context.Background(), callDeadline)
	defer cancel()
	return send(ctx)
}

// connect returns a client that finds a restarted member within a second.
func connect(members ...string) *clientv3.Client {
	pauses := backoff.Config{BaseDelay: time.Second / 4, Multiplier: 2, MaxDelay: time.Second}
	soon := grpc.WithConnectParams(grpc.ConnectParams{Backoff: pauses, MinConnectTimeout: callDeadline})
	client, err := clientv3.New(clientv3.Config{Endpoints: members, Logger: zap.NewNop(), DialOptions: []grpc.DialOption{soon}})
	check(err)
	return client
}

func main() {
	flag.Parse()
	debug.SetGCPercent(800)
	members := strings.Split(*addresses, ",")
	client := connect(members...)
	revisions := create(client)
	begin(0)
	for _, member := range members {
		go watch(connect(member))
	}
	for worker := range workers {
		go update(client, worker, revisions)
	}
	go list(client)
	go compact(client)
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		rate, err := strconv.ParseFloat(strings.Replace(lines.Text(), "max", "inf", 1), 64)
		check(err)
		begin(rate)
	}
}
