// The framework opens the listeners itself. This file forwards their connections to the program, and cuts those between
// partitioned members. Peers use Unix sockets, so the kernel tells which member has dialed.
package adapter

import (
	"io"
	"net"
	"sync"
	"syscall"

	"go.etcd.io/etcd/client/pkg/v3/types"
)

type relay struct {
	target   *Process
	cutPeers map[types.ID]bool
	isPaused bool
}

type link struct {
	dialerPID int
	to        *relay
}

var (
	// networkLock guards these maps and all relays.
	networkLock sync.Mutex
	relayOfPID  = map[int]*relay{}
	links       = map[net.Conn]link{}
)

func newRelay(target *Process) *relay {
	r := &relay{target: target, cutPeers: map[types.ID]bool{}}
	changeNetwork(func() { relayOfPID[target.command.Process.Pid] = r })
	return r
}

func (r *relay) CutPeer(id types.ID)  { changeNetwork(func() { r.cutPeers[id] = true }) }
func (r *relay) MendPeer(id types.ID) { changeNetwork(func() { delete(r.cutPeers, id) }) }
func (r *relay) PauseSending()        { changeNetwork(func() { r.isPaused = true }) }
func (r *relay) ResumeSending()       { changeNetwork(func() { r.isPaused = false }) }

// changeNetwork closes the connections that are cut after the change.
func changeNetwork(change func()) {
	networkLock.Lock()
	defer networkLock.Unlock()
	change()
	for connection, one := range links {
		if from := relayOfPID[one.dialerPID]; from != nil && (from.refuses(one.to) || one.to.refuses(from)) {
			_ = connection.Close()
		}
	}
}

func (r *relay) refuses(other *relay) bool {
	return r.isPaused || r.cutPeers[types.ID(other.target.id.Load())]
}

func (r *relay) serve(listener net.Listener, socket string) {
	for {
		outer, err := listener.Accept()
		if err != nil {
			return
		}
		go r.carry(outer, socket)
	}
}

func (r *relay) carry(outer net.Conn, socket string) {
	defer outer.Close()
	changeNetwork(func() { links[outer] = link{dialerPID(outer), r} })
	defer changeNetwork(func() { delete(links, outer) })
	inner, err := r.target.dial(socket)
	if err != nil {
		return
	}
	go func() {
		defer inner.Close()
		_, _ = io.Copy(inner, outer)
	}()
	_, _ = io.Copy(outer, inner)
}

// dialerPID is 0 for TCP.
func dialerPID(connection net.Conn) (pid int) {
	raw, _ := connection.(syscall.Conn).SyscallConn()
	_ = raw.Control(func(descriptor uintptr) {
		if peer, err := syscall.GetsockoptUcred(int(descriptor), syscall.SOL_SOCKET, syscall.SO_PEERCRED); err == nil {
			pid = int(peer.Pid)
		}
	})
	return pid
}
