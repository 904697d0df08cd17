package main

import (
	"bytes"
	"net"
	"time"
)

const (
	chunkBytes     = 256 << 10
	chunksInFlight = 4096
)

type chunk struct {
	data []byte
	due  time.Time
}

func relay(listener net.Listener) {
	for {
		peer := must(listener.Accept())
		server, err := net.Dial("tcp", *target)
		if err != nil { // the server is still starting
			peer.Close()
			continue
		}
		go forward(peer, server)
		go forward(server, peer)
	}
}

// forward keeps reading while earlier chunks wait, so that the delay doesn't limit the throughput.
func forward(from, to net.Conn) {
	chunks := make(chan chunk, chunksInFlight)
	defer close(chunks)
	go func() {
		defer to.Close()
		for next := range chunks {
			sleepUntil(next.due)
			_, _ = to.Write(next.data) // the opposite direction notices a broken connection
		}
	}()
	buffer := make([]byte, chunkBytes)
	for {
		size, err := from.Read(buffer)
		if err != nil {
			return
		}
		chunks <- chunk{bytes.Clone(buffer[:size]), time.Now().Add(*roundTrip / 2)}
	}
}
