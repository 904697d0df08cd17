// Replaces `Member.Launch` of etcd's framework for integration tests.
package adapter

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"net"
	"strings"

	"go.etcd.io/etcd/client/pkg/v3/testutil"
	"go.etcd.io/etcd/server/v3/etcdserver"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3rpc"
	"go.etcd.io/etcd/server/v3/features"
)

// Server is the type of `Member.Server`.
type Server struct {
	*Process
	*relay
	internals
}

// internals lets the tests of etcd's internals compile. This server never starts, and has only its configuration.
type internals struct{ *etcdserver.EtcdServer }

func (m *Member) Launch() error {
	clients, peers := newSocketPath(), newSocketPath()
	settings := m.flags()
	settings["listen-client-urls"] = SchemeFromTLSInfo(m.ClientTLSInfo) + "://" + clients
	settings["listen-peer-urls"] = SchemeFromTLSInfo(m.PeerTLSInfo) + "://" + peers
	process, err := startProcess(settings, func(line string) { m.Logger.Info(line) })
	if err != nil {
		return err
	}
	if m.Server != nil {
		process.id.Store(m.Server.id.Load())
	}
	m.Server = &Server{process, newRelay(process), internals{&etcdserver.EtcdServer{Cfg: m.ServerConfig}}}
	m.RaftHandler = &testutil.PauseableHandler{}
	m.forward(peers, m.PeerListeners...)
	m.forward(clients, m.ClientListeners...)
	if m.GRPCListener != nil {
		m.forward(clients, m.GRPCListener)
		if m.Client == nil {
			m.Client, err = NewClientV3(m)
		}
	}
	return err
}

func (m *Member) forward(socket string, listeners ...net.Listener) {
	for _, listener := range listeners {
		go m.Server.serve(listener, socket)
		m.ServerClosers = append(m.ServerClosers, func() { _ = listener.Close() })
	}
}

func (m *Member) flags() flags {
	all := flags{
		"name":                           m.Name,
		"data-dir":                       m.DataDir,
		"advertise-client-urls":          m.ClientURLs,
		"initial-advertise-peer-urls":    m.PeerURLs,
		"initial-cluster":                m.InitialPeerURLsMap,
		"initial-cluster-state":          map[bool]string{true: "new", false: "existing"}[m.NewCluster],
		"initial-cluster-token":          m.InitialClusterToken,
		"force-new-cluster":              m.ForceNewCluster,
		"strict-reconfig-check":          m.StrictReconfigCheck,
		"heartbeat-interval":             m.TickMs,
		"election-timeout":               int(m.TickMs) * m.ElectionTicks,
		"quota-backend-bytes":            m.QuotaBackendBytes,
		"max-txn-ops":                    m.MaxTxnOps,
		"max-request-bytes":              m.MaxRequestBytes,
		"max-learners":                   m.MaxLearners,
		"snapshot-count":                 m.SnapshotCount,
		"snapshot-catchup-entries":       m.SnapshotCatchUpEntries,
		"auth-token":                     m.AuthToken,
		"bcrypt-cost":                    m.BcryptCost,
		"metrics":                        m.Metrics,
		"watch-progress-notify-interval": cmp.Or(m.WatchProgressNotifyInterval, v3rpc.GetProgressReportInterval()),
		"grpc-keepalive-min-time":        m.given.GRPCKeepAliveMinTime,
		"grpc-keepalive-interval":        m.given.GRPCKeepAliveInterval,
		"grpc-keepalive-timeout":         m.given.GRPCKeepAliveTimeout,
		"feature-gates": fmt.Sprintf("LeaseCheckpoint=%v,LeaseCheckpointPersist=%v",
			m.ServerFeatureGate.Enabled(features.LeaseCheckpoint), m.ServerFeatureGate.Enabled(features.LeaseCheckpointPersist)),
	}
	if m.PeerTLSInfo != nil {
		all.addTLS("peer-", *m.PeerTLSInfo)
	}
	if info := m.ClientTLSInfo; info != nil {
		all.addTLS("", *info)
		var suites []string
		for _, suite := range info.CipherSuites {
			suites = append(suites, tls.CipherSuiteName(suite))
		}
		versions := map[uint16]string{tls.VersionTLS12: "TLS1.2", tls.VersionTLS13: "TLS1.3"}
		all["cipher-suites"] = strings.Join(suites, ",")
		all["tls-min-version"], all["tls-max-version"] = versions[info.MinVersion], versions[info.MaxVersion]
	}
	return all
}
