// Records what clients see during a fault, and lets etcd's model judge it.
package robustness

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap/zaptest"

	"go.etcd.io/etcd/tests/v3/framework/e2e"
	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
)

// The time with traffic before and after a fault.
const calm = 1500 * time.Millisecond

func TestMain(m *testing.M) {
	e2e.InitFlags()
	m.Run()
}

func withEachTraffic(t *testing.T, inject fault) {
	for name, load := range map[string]traffic.Traffic{"Kubernetes": traffic.Kubernetes, "Leases": traffic.EtcdPutDeleteLease} {
		t.Run(name, func(t *testing.T) {
			reports := record(t, load, inject)
			require.NoError(t, judge(t, load, reports, persisted(t, reports)))
		})
	}
}

func judge(t *testing.T, load traffic.Traffic, reports []report.ClientReport, writes []model.EtcdRequest) error {
	config := validate.Config{ExpectRevisionUnique: load.ExpectUniqueRevision()}
	return validate.ValidateAndReturnVisualize(zaptest.NewLogger(t), config, reports, writes, 4*time.Minute).Error()
}

func record(t *testing.T, load traffic.Traffic, inject fault) []report.ClientReport {
	cluster, err := e2e.NewEtcdProcessCluster(t.Context(), t,
		e2e.WithIsPeerTLS(true), e2e.WithPeerProxy(true), e2e.WithSnapshotCount(100),
		e2e.WithWatchProcessNotifyInterval(100*time.Millisecond))
	require.NoError(t, err)
	defer cluster.Close()

	begun, ids := time.Now(), identity.NewIDProvider()
	ended, lastRevision := make(chan report.FailpointInjection, 1), make(chan int64, 1)
	clients, watchers := client.NewSet(ids, begun), client.NewSet(ids, begun)
	defer clients.Close()
	defer watchers.Close()
	log, watched := zaptest.NewLogger(t), make(chan error, 1)
	go func() {
		defer close(ended)
		time.Sleep(calm)
		start := time.Since(begun)
		inject(t, cluster)
		end := time.Since(begun)
		cluster.WaitLeader(t)
		time.Sleep(calm)
		ended <- report.FailpointInjection{Start: start, End: end}
	}()
	go func() {
		watched <- client.CollectClusterWatchEvents(t.Context(), client.CollectClusterWatchEventsParam{
			Lg: log, Endpoints: cluster.EndpointsGRPC(), MaxRevisionChan: lastRevision, ClientSet: watchers,
		})
	}()
	rates := traffic.KeyValueMedium
	rates.MinimalQPS = 20 // other tests share the CPU
	profile := traffic.Profile{KeyValue: &rates, Watch: &traffic.WatchDefault, Compaction: &traffic.CompactionDefault}
	reports := traffic.SimulateTraffic(t.Context(), t, log, cluster, profile, compacting{load}, ended, clients)
	lastRevision <- report.OperationsMaxRevision(reports)
	require.NoError(t, <-watched)
	require.NoError(t, client.CheckEndOfTestHashKV(t.Context(), cluster))
	return append(reports, watchers.Reports()...)
}

// compacting restarts etcd's loop of compactions, which panics if a member is behind the one that it asked before.
type compacting struct{ traffic.Traffic }

func (c compacting) RunCompactLoop(ctx context.Context, to *client.RecordingClient, settings traffic.RunCompactLoopParam) {
	defer func() {
		if recover() != nil {
			c.RunCompactLoop(ctx, to, settings)
		}
	}()
	c.Traffic.RunCompactLoop(ctx, to, settings)
}

func TestTheJudgeFindsFalsifiedHistories(t *testing.T) {
	load := traffic.EtcdPutDeleteLease
	reports := record(t, load, func(*testing.T, *e2e.EtcdProcessCluster) {})
	writes := persisted(t, reports)
	require.NoError(t, judge(t, load, reports, writes))

	watch := &reports[len(reports)-1].Watch[0]
	whole := watch.Responses
	first := slices.IndexFunc(whole, func(one model.WatchResponse) bool { return len(one.Events) > 0 })
	watch.Responses = slices.Delete(slices.Clone(whole), first, first+1)
	require.Error(t, judge(t, load, reports, writes), "a watch without one of its responses")
	watch.Responses = whole

	for _, one := range reports {
		for place, operation := range one.KeyValue { // an early one, because a refutation tries all orders before it
			request, response := operation.Input.(model.EtcdRequest), operation.Output.(model.MaybeEtcdResponse)
			if request.Type == model.Range && request.Range.Revision == 0 && response.Revision > 10 {
				response.Revision = 2
				one.KeyValue[place].Output = response
				require.Error(t, judge(t, load, reports, writes), "a stale read")
				return
			}
		}
	}
	t.Fatal("the traffic has no read")
}
