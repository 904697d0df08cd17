// A gRPC client that finds its servers with etcd's resolver: grpc-resolver ENDPOINT TARGET.
// For each line of its input, it makes one call, and prints the address that has responded, or "none".
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/naming/resolver"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	health "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/peer"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	etcd := must(clientv3.NewFromURL(os.Args[1]))
	connection := must(grpc.NewClient(os.Args[2],
		grpc.WithResolvers(must(resolver.NewBuilder(etcd))),
		grpc.WithDefaultServiceConfig(`{"loadBalancingPolicy": "round_robin"}`),
		grpc.WithTransportCredentials(insecure.NewCredentials())))
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var server peer.Peer
		ctx, cancel := context.WithTimeout(context.Background(), 200*time.Millisecond)
		_, err := health.NewHealthClient(connection).Check(ctx, &health.HealthCheckRequest{}, grpc.Peer(&server))
		cancel()
		if err != nil {
			fmt.Println("none")
		} else {
			fmt.Println(server.Addr)
		}
	}
}
