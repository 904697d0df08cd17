// go_lock takes a lock of etcd's package `concurrency` again and again. It appends a line to a file when it has the lock,
// and another one before it gives the lock back. The arguments are the endpoints, the lock and the file.
package main

import (
	"context"
	"errors"
	"log"
	"os"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
)

func must[Value any](value Value, err error) Value {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// Each turn has a session of its own. So a deletion that a killed member has delayed can't hit the key of a later turn.
func takeTurn(client *clientv3.Client, path string, turns *os.File) {
	session, err := concurrency.NewSession(client)
	if err != nil {
		return
	}
	defer session.Orphan()
	if concurrency.NewMutex(session, path).Lock(context.Background()) == nil {
		must(turns.WriteString("go begins\n"))
		time.Sleep(20 * time.Millisecond)
		must(turns.WriteString("go ends\n"))
	}
	for !revoked(client, session.Lease()) {
		time.Sleep(20 * time.Millisecond)
	}
}

func revoked(client *clientv3.Client, lease clientv3.LeaseID) bool {
	_, err := client.Revoke(context.Background(), lease)
	return err == nil || errors.Is(err, rpctypes.ErrLeaseNotFound)
}

func main() {
	client := must(clientv3.New(clientv3.Config{Endpoints: strings.Split(os.Args[1], ","), Logger: zap.NewNop()}))
	turns := must(os.OpenFile(os.Args[3], os.O_WRONLY|os.O_APPEND, 0))
	for {
		takeTurn(client, os.Args[2], turns)
	}
}
