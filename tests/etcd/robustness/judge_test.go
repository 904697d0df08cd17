// Records what clients see during a fault, and lets etcd's model judge it.
package robustness

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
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
			judge(t, zaptest.NewLogger(t), load, reports, persisted(t, reports))
		})
	}
}

func judge(t *testing.T, log *zap.Logger, load traffic.Traffic, reports []report.ClientReport, writes []model.EtcdRequest) {
	config := validate.Config{ExpectRevisionUnique: load.ExpectUniqueRevision()}
	validate.ValidateAndReturnVisualize(t, log, config, reports, writes, 4*time.Minute)
}

func record(t *testing.T, load traffic.Traffic, inject fault) []report.ClientReport {
	cluster, err := e2e.NewEtcdProcessCluster(t.Context(), t,
		e2e.WithIsPeerTLS(true), e2e.WithPeerProxy(true), e2e.WithSnapshotCount(100),
		e2e.WithWatchProcessNotifyInterval(100*time.Millisecond))
	require.NoError(t, err)
	defer cluster.Close()

	begun, ids := time.Now(), identity.NewIDProvider()
	ended, lastRevision := make(chan report.FailpointInjection, 1), make(chan int64, 1)
	watched := make(chan []report.ClientReport, 1)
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
		defer close(watched)
		config := client.WatchConfig{RequestProgress: true}
		watched <- client.CollectClusterWatchEvents(t.Context(), t, cluster, lastRevision, config, begun, ids)
	}()
	profile := traffic.LowTraffic
	profile.MinimalQPS = 20 // other tests share the CPU
	reports := traffic.SimulateTraffic(t.Context(), t, zaptest.NewLogger(t), cluster, profile, compacting{load}, ended, begun, ids)
	lastRevision <- newestRevision(reports)
	return append(reports, <-watched...)
}

// compacting restarts etcd's loop of compactions, which panics if a member is behind the one that it asked before.
type compacting struct{ traffic.Traffic }

func (c compacting) RunCompactLoop(ctx context.Context, to *client.RecordingClient, period time.Duration, finish <-chan struct{}) {
	defer func() {
		if recover() != nil {
			c.RunCompactLoop(ctx, to, period, finish)
		}
	}()
	c.Traffic.RunCompactLoop(ctx, to, period, finish)
}

func TestTheJudgeFindsFalsifiedHistories(t *testing.T) {
	load := traffic.EtcdPutDeleteLease
	reports := record(t, load, func(*testing.T, *e2e.EtcdProcessCluster) {})
	writes := persisted(t, reports)
	isAccepted := func() bool {
		verdict, done := new(testing.T), make(chan struct{})
		go func() { // a failure may end the goroutine
			defer close(done)
			judge(verdict, zap.NewNop(), load, reports, writes)
		}()
		<-done
		return !verdict.Failed()
	}
	require.True(t, isAccepted())

	watch := &reports[len(reports)-1].Watch[0]
	whole := watch.Responses
	first := slices.IndexFunc(whole, func(one model.WatchResponse) bool { return len(one.Events) > 0 })
	watch.Responses = slices.Delete(slices.Clone(whole), first, first+1)
	require.False(t, isAccepted(), "a watch without one of its responses")
	watch.Responses = whole

	for _, one := range reports {
		for place, operation := range one.KeyValue { // an early one, because a refutation tries all orders before it
			request, response := operation.Input.(model.EtcdRequest), operation.Output.(model.MaybeEtcdResponse)
			if request.Type == model.Range && request.Range.Revision == 0 && response.Revision > 10 {
				response.Revision = 2
				one.KeyValue[place].Output = response
				require.False(t, isAccepted(), "a stale read")
				return
			}
		}
	}
	t.Fatal("the traffic has no read")
}
