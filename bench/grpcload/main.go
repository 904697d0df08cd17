// grpcload sends etcd's gRPC requests in a closed loop, and prints throughput and latencies as JSON. It checks the
// status and the content of each response, and exits with 1 at the first wrong one.
//
// It shares the CPU with the servers. So it uses one thread, and writes HTTP/2's frames itself: grpc-go needs more time
// for a call than the servers do.
package main

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"time"
)

var (
	work        = flag.String("work", "put", "put, txn, range, list or watch")
	addresses   = flag.String("addresses", "", "host:port of the members, with commas; the connections take turns")
	connections = flag.Int("connections", 1, "the number of connections")
	calls       = flag.Int("calls", 1, "the calls in flight, or the watches, on each connection")
	duration    = flag.Duration("duration", 0, "how long to run; without it, one call for each key")
	keys        = flag.Int("keys", 1000, "the number of keys")
	valueBytes  = flag.Int("value-bytes", 100, "the size of a value, at most 16,000")
	retries     = flag.Bool("retries", false, "retry a failed call; its latency includes all attempts")
	token       = flag.String("token", "", "the token of a user")
	caFile      = flag.String("ca", "", "the authority of the members' certificates; switches TLS on")
	certFile    = flag.String("cert", "", "the client's certificate")
	keyFile     = flag.String("key", "", "the client's key")

	value         []byte
	latencies     []time.Duration
	latenciesLock sync.Mutex
)

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func record(latency time.Duration) {
	latenciesLock.Lock()
	latencies = append(latencies, latency)
	latenciesLock.Unlock()
}

func tlsConfig() *tls.Config {
	if *caFile == "" {
		return nil
	}
	authority, err := os.ReadFile(*caFile)
	check(err)
	certificate, err := tls.LoadX509KeyPair(*certFile, *keyFile)
	check(err)
	config := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "127.0.0.1", NextProtos: []string{"h2"}}
	config.RootCAs.AppendCertsFromPEM(authority)
	config.Certificates = []tls.Certificate{certificate}
	return config
}

func main() {
	flag.Parse()
	runtime.GOMAXPROCS(1)
	debug.SetGCPercent(800)
	value = bytes.Repeat([]byte("v"), *valueBytes)
	members, secure := strings.Split(*addresses, ","), tlsConfig()
	opened := make([]*connection, *connections)
	for number := range opened {
		opened[number] = dial(members[number%len(members)], secure)
	}
	begun := time.Now()
	switch *work {
	case "put":
		closedLoop(opened, putWorker)
	case "txn":
		closedLoop(opened, txnWorker)
	case "range":
		closedLoop(opened, rangeWorker)
	case "list":
		list(opened[0])
	case "watch":
		watch(dial(members[0], secure), opened)
	default:
		check(fmt.Errorf("unknown work %q", *work))
	}
	seconds := time.Since(begun).Seconds()
	slices.Sort(latencies)
	quantile := func(part float64) float64 { return latencies[int(part*float64(len(latencies)-1))].Seconds() * 1000 }
	check(json.NewEncoder(os.Stdout).Encode(map[string]float64{
		"calls": float64(len(latencies)), "seconds": seconds,
		"p50_ms": quantile(0.5), "p99_ms": quantile(0.99), "max_ms": quantile(1),
	}))
}
