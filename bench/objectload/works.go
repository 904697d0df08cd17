package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	workers       = 64
	prefix        = "/registry/pods/"
	namespaceSize = 5000
	pageSize      = 500
	listPause     = 10 * time.Second
	compactPause  = 15 * time.Second
)

func namespaceOf(object int) string {
	return fmt.Sprintf("%snamespace-%04d/", prefix, object/namespaceSize)
}

func keyOf(object int) string {
	return fmt.Sprintf("%spod-%08d", namespaceOf(object), object)
}

// newValues returns a source of values that can't be compressed, and that all differ.
func newValues() func() string {
	var seed [32]byte
	for index := range seed {
		seed[index] = byte(rand.Uint32())
	}
	random, value := rand.NewChaCha8(seed), make([]byte, *valueBytes)
	return func() string {
		random.Read(value)
		return string(value)
	}
}

// create puts the objects one by one, and returns their revisions. Larger entries would distort the size of the log in
// memory, which both servers limit by a number of entries.
func create(client *clientv3.Client) []int64 {
	revisions := make([]int64, *objects)
	var running sync.WaitGroup
	for worker := range workers {
		running.Go(func() {
			values := newValues()
			for object := worker; object < *objects; object += workers {
				for since := time.Now(); revisions[object] == 0; {
					response, err := call(func(ctx context.Context) (*clientv3.PutResponse, error) {
						return client.Put(ctx, keyOf(object), values())
					})
					if !failed(err) {
						revisions[object] = response.Header.Revision
						note(func(p *period) { p.latencies = append(p.latencies, time.Since(since)) })
					} else if time.Since(since) > 2*callDeadline {
						check(err)
					}
				}
			}
		})
	}
	running.Wait()
	return revisions
}

// update changes random objects of one worker: if the mod_revision is the known one then put, else get.
func update(client *clientv3.Client, worker int, revisions []int64) {
	values, isUnknown := newValues(), map[int]bool{}
	for {
		due, object := nextTurn(), worker+workers*rand.IntN((*objects-worker+workers-1)/workers)
		key := keyOf(object)
		response, err := call(func(ctx context.Context) (*clientv3.TxnResponse, error) {
			isKnown := clientv3.Compare(clientv3.ModRevision(key), "=", revisions[object])
			return client.Txn(ctx).If(isKnown).Then(clientv3.OpPut(key, values())).Else(clientv3.OpGet(key)).Commit()
		})
		switch {
		case failed(err):
			isUnknown[object] = true
		case response.Succeeded:
			revisions[object] = response.Header.Revision
			note(func(p *period) { p.latencies = append(p.latencies, time.Since(due)) })
		case isUnknown[object]:
			revisions[object] = response.Responses[0].GetResponseRange().Kvs[0].ModRevision
		default:
			check(fmt.Errorf("the compare for %s has failed", key))
		}
	}
}

// watch follows all objects on one member. Each revision has one event. After a compaction it begins again.
func watch(client *clientv3.Client) {
	for {
		last := int64(0)
		for response := range client.Watch(context.Background(), prefix, clientv3.WithPrefix(), clientv3.WithPrevKV()) {
			failed(response.Err())
			for _, event := range response.Events {
				if (last != 0 && event.Kv.ModRevision != last+1) || len(event.Kv.Value) != *valueBytes {
					check(fmt.Errorf("a wrong event of revision %d follows %d", event.Kv.ModRevision, last))
				}
				last = event.Kv.ModRevision
			}
			note(func(p *period) { p.events += len(response.Events) })
		}
	}
}

// list reads a random namespace in pages at one revision.
func list(client *clientv3.Client) {
	for range time.Tick(listPause) {
		first := rand.IntN(*objects) / namespaceSize * namespaceSize
		found, err := countPages(client, namespaceOf(first))
		if !failed(err) && found != min(namespaceSize, *objects-first) {
			check(fmt.Errorf("the list of %s has %d objects", namespaceOf(first), found))
		}
	}
}

func countPages(client *clientv3.Client, namespace string) (found int, err error) {
	start, end, revision := namespace, clientv3.GetPrefixRangeEnd(namespace), int64(0)
	for {
		page, err := call(func(ctx context.Context) (*clientv3.GetResponse, error) {
			return client.Get(ctx, start, clientv3.WithRange(end), clientv3.WithLimit(pageSize), clientv3.WithRev(revision))
		})
		if err != nil {
			return found, err
		}
		if found += len(page.Kvs); !page.More {
			return found, nil
		}
		if revision == 0 {
			revision = page.Header.Revision
		}
		start = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
	}
}

// compact removes the history before its last turn, as kube-apiserver does.
func compact(client *clientv3.Client) {
	for revision, turns := int64(0), time.Tick(compactPause); ; <-turns {
		if revision > 0 {
			_, err := call(func(ctx context.Context) (*clientv3.CompactResponse, error) { return client.Compact(ctx, revision) })
			if !errors.Is(err, rpctypes.ErrCompacted) {
				failed(err)
			}
		}
		now, err := call(func(ctx context.Context) (*clientv3.GetResponse, error) { return client.Get(ctx, prefix) })
		if !failed(err) {
			revision = now.Header.Revision
		}
	}
}
