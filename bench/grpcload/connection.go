package main

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

const (
	window       = 16 << 20
	callDeadline = 30 * time.Second
)

// grpc-go sends this PING after a response, unless one is on its way. A server must bear that, so we do the same.
var bandwidthProbe = [8]byte{2, 4, 16, 16, 9, 14, 7, 7}

// A call gets each message of its response, and then nil or the status that is not OK.
type call struct {
	onMessage func([]byte)
	onEnd     func(error)
	received  []byte
	consumed  uint32
}

type unsent struct {
	stream uint32
	data   []byte
	isLast bool
}

// A connection is a gRPC client without locks and channels: one goroutine uses it, and all callbacks run in it.
type connection struct {
	reader     *bufio.Reader
	writer     *bufio.Writer
	framer     *http2.Framer
	encoder    *hpack.Encoder
	decoder    *hpack.Decoder
	block      bytes.Buffer
	status     string
	text       string
	calls      map[uint32]*call
	nextStream uint32
	unsent     []unsent
	sendWindow int
	consumed   uint32
	isProbing  bool
}

func dial(address string, secure *tls.Config) *connection {
	socket, err := net.Dial("tcp", address)
	check(err)
	if secure != nil {
		client := tls.Client(socket, secure)
		check(client.Handshake())
		socket = client
	}
	c := &connection{calls: map[uint32]*call{}, nextStream: 1, sendWindow: 65535}
	c.reader, c.writer = bufio.NewReaderSize(socket, 32<<10), bufio.NewWriterSize(socket, 32<<10)
	c.framer = http2.NewFramer(c.writer, c.reader)
	c.framer.SetReuseFrames()
	c.encoder = hpack.NewEncoder(&c.block)
	c.decoder = hpack.NewDecoder(4096, func(field hpack.HeaderField) {
		switch field.Name {
		case "grpc-status":
			c.status = field.Value
		case "grpc-message":
			c.text = field.Value
		}
	})
	c.writer.WriteString(http2.ClientPreface)
	c.framer.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: window})
	c.framer.WriteWindowUpdate(0, window)
	return c
}

// open sends the headers of etcd's Go client, with a timeout that differs from call to call.
func (c *connection) open(path string, hasDeadline bool, opened *call) uint32 {
	stream := c.nextStream
	c.nextStream += 2
	c.calls[stream] = opened
	c.block.Reset()
	field := func(name, value string) { c.encoder.WriteField(hpack.HeaderField{Name: name, Value: value}) }
	field(":method", "POST")
	field(":scheme", "http")
	field(":path", path)
	field(":authority", "127.0.0.1")
	field("content-type", "application/grpc")
	field("user-agent", "grpc-go/1.72.1")
	field("te", "trailers")
	field("grpc-accept-encoding", "gzip")
	if hasDeadline {
		field("grpc-timeout", strconv.FormatInt(callDeadline.Microseconds()-int64(stream%199), 10)+"u")
	}
	field("client-api-version", "3.5")
	if *token != "" {
		field("token", *token)
	}
	c.framer.WriteHeaders(http2.HeadersFrameParam{StreamID: stream, BlockFragment: c.block.Bytes(), EndHeaders: true})
	return stream
}

// send keeps to the window of the connection. All messages of a stream together must fit into its first window.
func (c *connection) send(stream uint32, message []byte, isLast bool) {
	data := binary.BigEndian.AppendUint32(make([]byte, 1, 5+len(message)), uint32(len(message)))
	c.unsent = append(c.unsent, unsent{stream, append(data, message...), isLast})
	c.sendUnsent()
}

func (c *connection) sendUnsent() {
	for len(c.unsent) > 0 && len(c.unsent[0].data) <= c.sendWindow {
		next := c.unsent[0]
		c.unsent = c.unsent[1:]
		c.sendWindow -= len(next.data)
		c.framer.WriteData(next.stream, next.isLast, next.data)
	}
}

func (c *connection) unary(path string, request []byte, done func([]byte, error)) {
	var response []byte
	opened := &call{onMessage: func(message []byte) { response = message }}
	opened.onEnd = func(err error) {
		if err == nil && response == nil {
			err = fmt.Errorf("%s has no response", path)
		}
		done(response, err)
	}
	c.send(c.open(path, true, opened), request, true)
}

// run returns when no call is open. It writes whenever it would have to wait for the server.
func (c *connection) run() {
	for len(c.calls) > 0 {
		if c.reader.Buffered() == 0 {
			check(c.writer.Flush())
		}
		frame, err := c.framer.ReadFrame()
		check(err)
		c.handle(frame)
	}
}

func (c *connection) handle(frame http2.Frame) {
	switch frame := frame.(type) {
	case *http2.DataFrame:
		c.receive(frame)
	case *http2.HeadersFrame:
		c.status, c.text = "missing", ""
		_, err := c.decoder.Write(frame.HeaderBlockFragment())
		check(err)
		check(c.decoder.Close())
		if frame.StreamEnded() && c.status == "0" {
			c.end(frame.StreamID, nil)
		} else if frame.StreamEnded() {
			c.end(frame.StreamID, fmt.Errorf("grpc-status %s: %s", c.status, c.text))
		}
	case *http2.RSTStreamFrame:
		c.end(frame.StreamID, fmt.Errorf("RST_STREAM %v", frame.ErrCode))
	case *http2.WindowUpdateFrame:
		if frame.StreamID == 0 {
			c.sendWindow += int(frame.Increment)
			c.sendUnsent()
		}
	case *http2.PingFrame:
		if frame.IsAck() {
			c.isProbing = false
		} else {
			c.framer.WritePing(true, frame.Data)
		}
	case *http2.SettingsFrame:
		if !frame.IsAck() {
			c.framer.WriteSettingsAck()
		}
	case *http2.GoAwayFrame:
		check(fmt.Errorf("GOAWAY %v: %s", frame.ErrCode, frame.DebugData()))
	}
}

func (c *connection) receive(frame *http2.DataFrame) {
	opened := c.calls[frame.StreamID]
	c.consumed += frame.Length
	opened.consumed += frame.Length
	if (!c.isProbing || c.consumed > window/4) && c.consumed > 0 {
		c.framer.WriteWindowUpdate(0, c.consumed)
		c.consumed = 0
	}
	if opened.consumed > window/4 {
		c.framer.WriteWindowUpdate(frame.StreamID, opened.consumed)
		opened.consumed = 0
	}
	if !c.isProbing {
		c.isProbing = true
		c.framer.WritePing(false, bandwidthProbe)
	}
	opened.received = append(opened.received, frame.Data()...)
	for len(opened.received) >= 5 {
		end := 5 + int(binary.BigEndian.Uint32(opened.received[1:]))
		if len(opened.received) < end {
			opened.received = slices.Grow(opened.received, end-len(opened.received))
			return
		}
		opened.onMessage(opened.received[5:end:end])
		opened.received = opened.received[end:]
	}
}

func (c *connection) end(stream uint32, err error) {
	if opened := c.calls[stream]; opened != nil {
		delete(c.calls, stream)
		opened.onEnd(err)
	}
}
