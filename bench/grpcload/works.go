package main

import (
	"bytes"
	"errors"
	"fmt"
	"sync"
	"time"
)

const (
	keyPrefix  = "/registry/bench/"
	endOfKeys  = "/registry/bench0"
	pageSize   = 500
	retryPause = time.Millisecond
	watchPause = 20 * time.Millisecond
)

// A worker makes one call after the other. `request` gets a number that counts all calls of the run. `verify` checks
// that the call had its effect.
type worker struct {
	path    string
	request func(number int) message
	verify  func(response message) error
}

func keyOf(number int) []byte {
	return fmt.Appendf(nil, "%s%08d", keyPrefix, number%*keys)
}

func putOf(key []byte) message {
	return message{}.withBytes(1, key).withBytes(2, value)
}

func require(isTrue bool, otherwise string) error {
	if isTrue {
		return nil
	}
	return errors.New(otherwise)
}

func putWorker() worker {
	return worker{
		"/etcdserverpb.KV/Put",
		func(number int) message { return putOf(keyOf(number)) },
		func(response message) error { return require(response.revision() > 0, "a put has no revision") },
	}
}

// rangeWorker reads as Kubernetes does: linearizable, with the limit 1.
func rangeWorker() worker {
	return worker{
		"/etcdserverpb.KV/Range",
		func(number int) message { return message{}.withBytes(1, keyOf(number)).withNumber(3, 1) },
		func(response message) error {
			return require(bytes.Equal(response.content(2).content(5), value), "a range has the wrong value")
		},
	}
}

// txnWorker updates its own key as Kubernetes does: if its mod_revision is the known one then put, else range.
func txnWorker() worker {
	key, revision := fmt.Appendf(nil, "/registry/updated/%d", time.Now().UnixNano()), uint64(0)
	put, read := message{}.withBytes(2, putOf(key)), message{}.withBytes(1, message{}.withBytes(1, key))
	return worker{
		"/etcdserverpb.KV/Txn",
		func(int) message {
			compare := message{}.withNumber(2, 2).withBytes(3, key).withNumber(6, revision)
			return message{}.withBytes(1, compare).withBytes(2, put).withBytes(3, read)
		},
		func(response message) error {
			revision = response.revision()
			return require(response.number(2) == 1, "the compare of a transaction has failed")
		},
	}
}

// closedLoop keeps `calls` calls in flight on each connection, for `duration`, or without one until each key had one.
func closedLoop(connections []*connection, newWorker func() worker) {
	begun, started := time.Now(), 0
	var next func(*connection, worker)
	var attempt func(*connection, worker, message, time.Time)
	var lock sync.Mutex
	next = func(c *connection, w worker) {
		now := time.Now()
		lock.Lock()
		number := started
		started++
		lock.Unlock()
		if now.Sub(begun) < *duration || (*duration == 0 && number < *keys) {
			attempt(c, w, w.request(number), now)
		}
	}
	attempt = func(c *connection, w worker, request message, since time.Time) {
		c.unary(w.path, request, func(response []byte, err error) {
			if err != nil && *retries && time.Since(since) < callDeadline {
				time.Sleep(retryPause)
				attempt(c, w, request, since)
				return
			}
			check(err)
			check(w.verify(response))
			record(time.Since(since))
			next(c, w)
		})
	}
	var running sync.WaitGroup
	for _, c := range connections {
		for range *calls {
			next(c, newWorker())
		}
		running.Add(1)
		go func() { c.run(); running.Done() }()
	}
	running.Wait()
}

func callOnce(c *connection, path string, request message) (response message) {
	c.unary(path, request, func(received []byte, err error) { check(err); response = received })
	c.run()
	return response
}

// list reads all keys in pages at one revision, as Kubernetes does, again and again for `duration`.
func list(c *connection) {
	for begun := time.Now(); time.Since(begun) < *duration; {
		since, first, revision, found := time.Now(), []byte(keyPrefix), uint64(0), 0
		for hasMore := true; hasMore; {
			request := message{}.withBytes(1, first).withBytes(2, []byte(endOfKeys)).withNumber(3, pageSize)
			if revision > 0 {
				request = request.withNumber(4, revision)
			}
			page := callOnce(c, "/etcdserverpb.KV/Range", request)
			check(require(int(page.number(4)) == *keys-found, "a page has the wrong count"))
			if revision == 0 {
				revision = page.revision()
			}
			found += page.count(2)
			first, hasMore = append(bytes.Clone(page.content(2).content(1)), 0), page.number(3) == 1
		}
		check(require(found == *keys, "a list is incomplete"))
		record(time.Since(since))
	}
}

// watch opens one stream with `calls` watches on each connection. It measures from a put to the last of its events.
func watch(writer *connection, connections []*connection) {
	var pending sync.WaitGroup
	all := len(connections) * *calls
	create := message{}.withBytes(1, message{}.withBytes(1, []byte(keyPrefix)).withBytes(2, []byte(endOfKeys)))
	pending.Add(all)
	for _, c := range connections {
		stream := c.open("/etcdserverpb.Watch/Watch", false, &call{
			onMessage: func(response []byte) {
				isExpected := message(response).count(11) == 1 || message(response).number(3) == 1
				check(require(isExpected && message(response).number(4) == 0, "a watch has an unexpected response"))
				pending.Done()
			},
			onEnd: func(err error) { check(fmt.Errorf("a watch has ended: %v", err)) },
		})
		for range *calls {
			c.send(stream, create, false)
		}
		go c.run()
	}
	pending.Wait()
	for begun, number := time.Now(), 0; time.Since(begun) < *duration; number++ {
		time.Sleep(watchPause)
		pending.Add(all)
		since := time.Now()
		callOnce(writer, "/etcdserverpb.KV/Put", putOf(keyOf(number)))
		pending.Wait()
		record(time.Since(since))
	}
}
