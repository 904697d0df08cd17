// clientload makes calls with etcd's own client in a closed loop or at a fixed rate, and checks each response. It exits
// with 1 at the first wrong one.
//
// It prints an empty line when its connections, keys and leases exist, and begins after a line of input. In the end it
// prints throughput and latencies as JSON. It keeps its connections until the input ends. So the caller can measure a
// server during the calls alone.
package main

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const (
	callDeadline = 10 * time.Second
	runDeadline  = 3 * time.Minute
)

var (
	workName    = flag.String("work", "put", "a name in works.go")
	addresses   = flag.String("addresses", "", "host:port of the members, with commas; the connections take turns")
	connections = flag.Int("connections", 1, "the number of connections")
	callers     = flag.Int("callers", 1, "the calls in flight, on all connections together")
	duration    = flag.Duration("duration", 0, "how long to run")
	calls       = flag.Int("calls", 0, "how many calls to make at least")
	pause       = flag.Duration("pause", 0, "how long a caller waits after each call")
	rate        = flag.Int("rate", 0, "calls per second, of all callers together; 0 is a closed loop")
	bucket      = flag.Duration("bucket", 0, "also report the latencies of the calls that were due in each such interval")
	retry       = flag.Bool("retry", false, "repeat a failed put or range; its latency includes all attempts")
	keys        = flag.Int("keys", 1000, "the number of keys")
	valueBytes  = flag.Int("value-bytes", 100, "the size of a value")
	caFile      = flag.String("ca", "", "the authority of the members' certificates; switches TLS on")
	certFile    = flag.String("cert", "", "the client's certificate")
	keyFile     = flag.String("key", "", "the key of the client's certificate")

	value  string
	secure *tls.Config
)

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func must[Result any](result Result, err error) Result {
	check(err)
	return result
}

func require(isTrue bool, otherwise string) {
	if !isTrue {
		check(fmt.Errorf("%s", otherwise))
	}
}

// Like etcdctl and Kubernetes, the client resumes no sessions: each connection has a full handshake.
func tlsConfig() *tls.Config {
	if *caFile == "" {
		return nil
	}
	own := must(tls.LoadX509KeyPair(*certFile, *keyFile))
	config := &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{own}}
	require(config.RootCAs.AppendCertsFromPEM(must(os.ReadFile(*caFile))), "no certificate in "+*caFile)
	return config
}

func connect(member string) *clientv3.Client {
	return must(clientv3.New(clientv3.Config{Endpoints: []string{member}, TLS: secure, Logger: zap.NewNop()}))
}

func inParallel(count int, each func(number int)) {
	var running sync.WaitGroup
	for number := range count {
		running.Go(func() { each(number) })
	}
	running.Wait()
}

func prepare(chosen work) []call {
	members, clients := strings.Split(*addresses, ","), make([]*clientv3.Client, *connections)
	inParallel(len(clients), func(number int) {
		clients[number] = connect(members[number%len(members)])
		must(clients[number].Get(context.Background(), prefix))
	})
	if chosen.needsKeys {
		fill(clients[0])
	}
	prepared := make([]call, *callers)
	inParallel(len(prepared), func(number int) { prepared[number] = chosen.newCaller(clients[number%len(clients)]) })
	return prepared
}

// A sample is one call. `due` counts from the start of the load.
type sample struct{ due, latency time.Duration }

func summarize(samples []sample) map[string]any {
	slices.SortFunc(samples, func(a, b sample) int { return cmp.Compare(a.latency, b.latency) })
	quantile := func(part float64) float64 { return samples[int(part*float64(len(samples)-1))].latency.Seconds() * 1000 }
	return map[string]any{"calls": len(samples), "p50_ms": quantile(0.5), "p99_ms": quantile(0.99), "max_ms": quantile(1)}
}

func summarizeBuckets(samples []sample) []map[string]any {
	groups := map[int][]sample{}
	for _, one := range samples {
		number := int(one.due / *bucket)
		groups[number] = append(groups[number], one)
	}
	summaries := make([]map[string]any, len(groups))
	for number := range summaries {
		require(len(groups[number]) > 0, fmt.Sprintf("-bucket=%v is too short: an interval contains no call", *bucket))
		summaries[number] = summarize(groups[number])
	}
	return summaries
}

func measure(prepared []call) map[string]any {
	var started atomic.Int64
	begun, ofCallers := time.Now(), make([][]sample, len(prepared))
	inParallel(len(prepared), func(caller int) {
		for {
			since, number := time.Now(), int(started.Add(1))
			if *rate > 0 { // a call that finds no free caller counts from its planned time
				since = begun.Add(time.Duration(number) * time.Second / time.Duration(*rate))
			}
			due := since.Sub(begun)
			if due >= *duration && number > max(*calls, 1) {
				return
			}
			if early := time.Until(since); early > 0 {
				time.Sleep(early)
				since = time.Now()
			}
			ctx, cancel := context.WithTimeout(context.Background(), callDeadline)
			prepared[caller](ctx, number)
			cancel()
			ofCallers[caller] = append(ofCallers[caller], sample{due, time.Since(since)})
			time.Sleep(*pause)
		}
	})
	seconds, samples := time.Since(begun).Seconds(), slices.Concat(ofCallers...)
	result := summarize(samples)
	result["seconds"] = seconds
	if *bucket > 0 {
		result["buckets"] = summarizeBuckets(samples)
	}
	return result
}

func main() {
	flag.Parse()
	debug.SetGCPercent(800)
	time.AfterFunc(*duration+runDeadline, func() { check(fmt.Errorf("no end within %v", runDeadline)) })
	value, secure = strings.Repeat("v", *valueBytes), tlsConfig()
	chosen, isKnown := works[*workName]
	require(isKnown, fmt.Sprintf("unknown work %q", *workName))
	prepared, input := prepare(chosen), bufio.NewReader(os.Stdin)
	fmt.Println()
	must(input.ReadString('\n'))
	check(json.NewEncoder(os.Stdout).Encode(measure(prepared)))
	must(io.Copy(io.Discard, input))
}
