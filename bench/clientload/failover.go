package main

import (
	"context"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	attemptInterval  = 250 * time.Millisecond
	retryBackoff     = 10 * time.Millisecond
	failoverDeadline = time.Minute
)

func tryPut(ctx context.Context, client *clientv3.Client, number int) error {
	response, err := client.Put(ctx, keyOf(number), value)
	require(err != nil || response.Header.Revision > 0, "a put has no revision")
	return err
}

// succeed runs an attempt that must not fail. With -retry, it repeats a failed attempt, as an application would.
func succeed(ctx context.Context, attempt func(context.Context) error) {
	err := attempt(ctx)
	if err != nil && *retry {
		ctx, cancel := context.WithTimeout(context.Background(), failoverDeadline)
		defer cancel()
		for err != nil && ctx.Err() == nil {
			time.Sleep(retryBackoff)
			err = attempt(ctx)
		}
	}
	check(err)
}

// untilSuccess makes calls that last until one attempt succeeds. The attempts overlap: a write that was forwarded to a
// dead leader can wait for its timeout long after the cluster has recovered.
func untilSuccess(attempt func(context.Context, *clientv3.Client, int) error) func(*clientv3.Client) call {
	return func(client *clientv3.Client) call {
		return func(_ context.Context, number int) {
			ctx, succeeded := context.WithTimeout(context.Background(), failoverDeadline)
			defer succeeded()
			for ctx.Err() == nil {
				go func() {
					if attempt(ctx, client, number) == nil {
						succeeded()
					}
				}()
				select {
				case <-ctx.Done():
				case <-time.After(attemptInterval):
				}
			}
			require(ctx.Err() == context.Canceled, "no write succeeded within "+failoverDeadline.String())
		}
	}
}
