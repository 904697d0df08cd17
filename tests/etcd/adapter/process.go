// Runs the program `etcd` from the PATH, for tests that expect a server inside their own process.
package adapter

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/coreos/go-semver/semver"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.etcd.io/etcd/client/pkg/v3/types"
)

const pollInterval = 20 * time.Millisecond

// flags has the names without dashes. A flag with 0 or an empty value keeps the program's default.
type flags map[string]any

func (f flags) addTLS(prefix string, info transport.TLSInfo) {
	f[prefix+"cert-file"], f[prefix+"key-file"] = info.CertFile, info.KeyFile
	f[prefix+"client-cert-file"], f[prefix+"client-key-file"] = info.ClientCertFile, info.ClientKeyFile
	f[prefix+"trusted-ca-file"], f[prefix+"client-cert-auth"] = info.TrustedCAFile, info.ClientCertAuth
}

func (f flags) arguments() (all []string) {
	for name, value := range f {
		if text := fmt.Sprint(value); text != "" && text != "0" && text != "0s" {
			all = append(all, "--"+name+"="+text)
		}
	}
	return all
}

var socketCount atomic.Int32

func newSocketPath() string {
	return filepath.Join(os.TempDir(), fmt.Sprintf("socket-%d", socketCount.Add(1)))
}

// Process has those methods of etcd's server that work from outside.
type Process struct {
	command      *exec.Cmd
	ready, ended chan struct{}
	lastLine     string
	id           atomic.Uint64
	// control is a connection without TLS and faults.
	control *grpc.ClientConn
}

// startProcess returns when the program listens for clients, or has ended.
func startProcess(settings flags, log func(line string)) (*Process, error) {
	socket := newSocketPath()
	settings["listen-client-urls"] = fmt.Sprintf("%s,unix://%s", settings["listen-client-urls"], socket)
	p := &Process{command: exec.Command("etcd", settings.arguments()...), ready: make(chan struct{}), ended: make(chan struct{})}
	output, err := p.command.StderrPipe()
	if err != nil {
		return nil, err
	}
	if p.control, err = grpc.NewClient("unix://"+socket, grpc.WithTransportCredentials(insecure.NewCredentials())); err != nil {
		return nil, err
	}
	if err = p.command.Start(); err != nil {
		return nil, err
	}
	go p.follow(bufio.NewScanner(output), log)
	connection, err := p.dial(socket)
	if err == nil {
		return p, connection.Close()
	}
	if p.command.ProcessState.Success() { // a removed member listens only for a moment
		return p, nil
	}
	return p, err
}

func (p *Process) follow(lines *bufio.Scanner, log func(line string)) {
	announce := sync.OnceFunc(func() { close(p.ready) })
	for lines.Scan() {
		p.lastLine = lines.Text()
		log(p.lastLine)
		if strings.Contains(p.lastLine, "ready to serve client requests") {
			announce()
		}
	}
	_ = p.command.Wait()
	_ = p.control.Close()
	close(p.ended)
}

// dial waits until the program listens on the socket.
func (p *Process) dial(socket string) (net.Conn, error) {
	for {
		if connection, err := net.Dial("unix", socket); err == nil {
			return connection, nil
		}
		if !p.isRunningAfterPause() {
			return nil, fmt.Errorf("the member has ended: %s", p.lastLine)
		}
	}
}

func (p *Process) isRunningAfterPause() bool {
	select {
	case <-p.ended:
		return false
	case <-time.After(pollInterval):
		return true
	}
}

func (p *Process) ReadyNotify() <-chan struct{} { return p.ready }
func (p *Process) StopNotify() <-chan struct{}  { return p.ended }
func (p *Process) Stop()                        { p.end(syscall.SIGTERM) }
func (p *Process) HardStop()                    { p.end(syscall.SIGKILL) }

func (p *Process) end(signal syscall.Signal) {
	p.learnID() // tests also ask stopped members for it
	_ = p.command.Process.Signal(signal)
	<-p.ended
}

// TryTransferLeadershipOnShutdown stops the member, because a program transfers the leadership only then.
func (p *Process) TryTransferLeadershipOnShutdown() error {
	p.Stop()
	return nil
}

// status is nil if the member doesn't respond.
func (p *Process) status() *pb.StatusResponse {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	status, _ := pb.NewMaintenanceClient(p.control).Status(ctx, &pb.StatusRequest{})
	if status.GetLeader() == 0 {
		time.Sleep(pollInterval) // the tests wait for a leader in busy loops
	}
	return status
}

func (p *Process) Lead() uint64         { return p.status().GetLeader() }
func (p *Process) Leader() types.ID     { return types.ID(p.Lead()) }
func (p *Process) AppliedIndex() uint64 { return p.status().GetRaftAppliedIndex() }

func (p *Process) MemberID() types.ID {
	for p.id.Load() == 0 && p.isRunningAfterPause() {
		p.learnID()
	}
	return types.ID(p.id.Load())
}

func (p *Process) learnID() {
	if p.id.Load() == 0 {
		p.id.CompareAndSwap(0, p.status().GetHeader().GetMemberId())
	}
}

// ClusterVersion is nil until the member is ready.
func (p *Process) ClusterVersion() (version *semver.Version) {
	select {
	case <-p.ready:
		version, _ = semver.NewVersion(p.status().GetVersion())
	default:
	}
	return version
}

func (p *Process) Alarm(ctx context.Context, request *pb.AlarmRequest) (*pb.AlarmResponse, error) {
	return pb.NewMaintenanceClient(p.control).Alarm(ctx, request)
}
