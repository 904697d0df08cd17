// Replaces `embed.StartEtcd`.
package adapter

import (
	"log"

	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/etcd/server/v3/embed"
)

type Etcd struct {
	Server     *Process
	ClientURLs []string
}

func StartEtcd(c *embed.Config) (*Etcd, error) {
	settings := flags{
		"name":                           c.Name,
		"data-dir":                       c.Dir,
		"listen-client-urls":             types.URLs(c.ListenClientUrls),
		"listen-peer-urls":               types.URLs(c.ListenPeerUrls),
		"advertise-client-urls":          types.URLs(c.AdvertiseClientUrls),
		"initial-advertise-peer-urls":    types.URLs(c.AdvertisePeerUrls),
		"initial-cluster":                c.InitialCluster,
		"initial-cluster-state":          c.ClusterState,
		"initial-cluster-token":          c.InitialClusterToken,
		"quota-backend-bytes":            c.QuotaBackendBytes,
		"unsafe-no-fsync":                c.UnsafeNoFsync,
		"watch-progress-notify-interval": c.WatchProgressNotifyInterval,
	}
	settings.addTLS("", c.ClientTLSInfo)
	process, err := startProcess(settings, func(line string) { log.Print(line) })
	return &Etcd{process, types.URLs(c.AdvertiseClientUrls).StringSlice()}, err
}

func (e *Etcd) Close() { e.Server.Stop() }

// Err would deliver the errors of listeners. These end a program, which its clients notice.
func (e *Etcd) Err() <-chan error {
	none := make(chan error)
	close(none)
	return none
}
