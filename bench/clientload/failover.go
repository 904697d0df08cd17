package main

import (
	"context"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	attemptInterval  = 250 * time.Millisecond
	failoverDeadline = time.Minute
)

func tryPut(ctx context.Context, client *clientv3.Client, number int) error {
	_, err := client.Put(ctx, keyOf(number), value)
	return err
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
