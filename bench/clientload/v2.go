// etcd's current client has no v2 API, so these calls use net/http, as its v2 client did.

package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"

	clientv3 "go.etcd.io/etcd/client/v3"
)

var (
	v2Client = http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 1024}}
	v2Filled sync.Once
)

// v2Request fails unless the response contains the value.
func v2Request(ctx context.Context, client *clientv3.Client, method, target, form string) error {
	url := "http://" + client.Endpoints()[0] + "/v2/keys" + target
	request := must(http.NewRequestWithContext(ctx, method, url, strings.NewReader(form)))
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	response, err := v2Client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && (response.StatusCode > http.StatusCreated || !strings.Contains(string(body), value)) {
		return fmt.Errorf("%s %s: status %d: %.200s", method, url, response.StatusCode, body)
	}
	return err
}

func tryV2Put(ctx context.Context, client *clientv3.Client, number int) error {
	return v2Request(ctx, client, http.MethodPut, keyOf(number), "value="+value)
}

func v2Put(client *clientv3.Client) call {
	return func(ctx context.Context, number int) {
		succeed(ctx, func(ctx context.Context) error { return tryV2Put(ctx, client, number) })
	}
}

func v2QuorumGet(client *clientv3.Client) call {
	v2Filled.Do(func() {
		inParallel(*keys, func(number int) { check(tryV2Put(context.Background(), client, number)) })
	})
	return func(ctx context.Context, number int) {
		succeed(ctx, func(ctx context.Context) error {
			return v2Request(ctx, client, http.MethodGet, keyOf(number)+"?quorum=true", "")
		})
	}
}
