// etcd's robustness model judges a cluster of etcdpy under faults. etcd's own tests of this kind need gofail and read
// etcd's WAL, so this program joins their parts in another way.
package robustness

import (
	"context"
	"math/rand"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/pkg/v3/expect"
	"go.etcd.io/etcd/tests/v3/framework/e2e"
	"go.etcd.io/etcd/tests/v3/robustness/failpoint"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
)

// A fault returns when it has ended.
type fault func(t *testing.T, cluster *e2e.EtcdProcessCluster)

// Longer than two election timeouts.
const outage = 3 * time.Second

func TestKill(t *testing.T)          { withEachTraffic(t, ofEtcd(failpoint.KillFailpoint)) }
func TestMemberReplace(t *testing.T) { withEachTraffic(t, ofEtcd(failpoint.MemberReplace)) }
func TestBlackhole(t *testing.T)     { withEachTraffic(t, ofEtcd(failpoint.BlackholePeerNetwork)) }
func TestDelay(t *testing.T)         { withEachTraffic(t, ofEtcd(failpoint.DelayPeerNetwork)) }
func TestDrop(t *testing.T)          { withEachTraffic(t, ofEtcd(failpoint.DropPeerNetwork)) }

func TestKillLeader(t *testing.T) {
	withEachTraffic(t, func(t *testing.T, cluster *e2e.EtcdProcessCluster) {
		leader := cluster.Procs[cluster.WaitLeader(t)]
		require.NoError(t, leader.Kill())
		_ = leader.Wait(t.Context()) // the error is the exit code
		require.NoError(t, leader.Start(t.Context()))
	})
}

func TestPauseLeader(t *testing.T) {
	withEachTraffic(t, func(t *testing.T, cluster *e2e.EtcdProcessCluster) {
		leader := cluster.Procs[cluster.WaitLeader(t)]
		require.NoError(t, leader.Pause())
		time.Sleep(outage)
		require.NoError(t, leader.Resume())
	})
}

func TestPartitionLeader(t *testing.T) {
	withEachTraffic(t, func(t *testing.T, cluster *e2e.EtcdProcessCluster) {
		proxy := cluster.Procs[cluster.WaitLeader(t)].PeerProxy()
		proxy.BlackholeTx()
		proxy.BlackholeRx()
		time.Sleep(outage)
		proxy.UnblackholeTx()
		proxy.UnblackholeRx()
	})
}

// Deletions of a large, missing key fill the log, and change nothing that the model must know.
func TestPauseFollowerUntilSnapshot(t *testing.T) {
	withEachTraffic(t, func(t *testing.T, cluster *e2e.EtcdProcessCluster) {
		leader := cluster.WaitLeader(t)
		follower := cluster.Procs[(leader+1+rand.Intn(2))%3]
		client, err := clientv3.New(clientv3.Config{Endpoints: cluster.Procs[leader].EndpointsGRPC(), Logger: zap.NewNop()})
		require.NoError(t, err)
		defer client.Close()
		require.NoError(t, follower.Pause())
		for range 80 {
			_, _ = client.Delete(t.Context(), strings.Repeat("x", 1<<20))
		}
		time.Sleep(outage)
		require.NoError(t, follower.Resume())
		waiting, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		_, err = follower.Logs().ExpectWithContext(waiting, expect.ExpectedResponse{Value: "snapshot received"})
		require.NoError(t, err)
	})
}

func ofEtcd(point failpoint.Failpoint) fault {
	return func(t *testing.T, cluster *e2e.EtcdProcessCluster) {
		_, err := failpoint.Inject(t.Context(), t, zap.NewNop(), cluster, point, time.Now(), identity.NewIDProvider())
		require.NoError(t, err)
	}
}
