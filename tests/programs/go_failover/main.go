// Runs clients of etcd's Go library, and prints as JSON how many calls, leases and watches they have lost.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
)

const deadline = 5 * time.Second

var (
	endpoints = flag.String("endpoints", "", "client URLs, with commas")
	ca        = flag.String("cacert", "", "the CA, for TLS")
	user      = flag.String("user", "", "name:password")
	clients   = flag.Int("clients", 24, "each has a session and a watch")
	ttl       = flag.Int("ttl", 5, "of a session, which is used for 2 s longer")

	mutex    sync.Mutex
	calls    int
	failures = map[string]int{}
)

func failed(what string, err error) bool {
	mutex.Lock()
	defer mutex.Unlock()
	calls++
	if err != nil {
		failures[fmt.Sprintf("%s: %v", what, err)]++
	}
	return err != nil
}

func run(config clientv3.Config, number int) {
	client, err := clientv3.New(config)
	if failed("connect", err) {
		return
	}
	defer client.Close()
	duration := time.Duration(*ttl+2) * time.Second
	// Unlike a deadline, a cancellation is invisible to the server.
	lasting, cancel := context.WithCancel(context.Background())
	defer time.AfterFunc(duration+3*deadline, cancel).Stop()
	// Some clients begin at once, and others when all of their connections have been idle.
	idle := func(divisor int) { time.Sleep(time.Duration(number/divisor%2) * 1500 * time.Millisecond) }
	key := fmt.Sprintf("%d/%d", os.Getpid(), number)

	client.ActiveConnection().Connect()
	idle(1)
	session, err := concurrency.NewSession(client, concurrency.WithTTL(*ttl), concurrency.WithContext(lasting))
	if failed("session", err) {
		return
	}
	idle(2)
	watch := client.Watch(clientv3.WithRequireLeader(lasting), key)
	for version, end := int64(1), time.Now().Add(duration); time.Now().Before(end); version++ {
		ctx, cancel := context.WithTimeout(lasting, deadline)
		defer cancel()
		if _, err = client.Put(ctx, key, "", clientv3.WithLease(session.Lease())); failed("put", err) {
			return
		}
		_, err = client.Get(ctx, key)
		failed("get", err)
		select {
		case response := <-watch:
			if err = response.Err(); err == nil && (len(response.Events) != 1 || response.Events[0].Kv.Version != version) {
				err = errors.New("not exactly one event for a put")
			}
		case <-session.Done():
			err = errors.New("the session has ended")
		case <-ctx.Done():
			err = errors.New("no event")
		}
		if failed("watch", err) {
			return
		}
		time.Sleep(time.Duration(number+1) * 20 * time.Millisecond)
	}
}

func main() {
	flag.Parse()
	config := clientv3.Config{Endpoints: strings.Split(*endpoints, ","), DialTimeout: deadline, Logger: zap.NewNop()}
	config.Username, config.Password, _ = strings.Cut(*user, ":")
	if *ca != "" {
		var err error
		if config.TLS, err = (transport.TLSInfo{TrustedCAFile: *ca}).ClientConfig(); err != nil {
			panic(err)
		}
	}
	var running sync.WaitGroup
	for number := range *clients {
		running.Go(func() { run(config, number) })
	}
	running.Wait()
	json.NewEncoder(os.Stdout).Encode(map[string]any{"calls": calls, "failures": failures})
}
