// Package receipts keeps gRPC connections alive on slow lines. There a ping waits behind the sender's own data, and gRPC
// confirms data only after half a megabyte, so the sender takes a peer that is busy receiving for dead. A connection
// of this package answers a steady flow of data with a receipt: one more byte for the connection's flow-control
// window. Every HTTP/2 peer takes that without an answer, whereas Node.js hangs up on an acknowledgement of no ping.
package receipts

import (
	"net"
	"sync/atomic"
	"time"
)

// interval is how long data may arrive before the sender hears from us.
const interval = 500 * time.Millisecond

// Parts of HTTP/2, from RFC 9113.
const (
	prefaceBytes     = 24 // of a client
	headerBytes      = 9  // of a frame: three of length, the type, the flags, and four of stream
	typeHeaders      = 1
	typeWindowUpdate = 8
	typeContinuation = 9
	flagEndHeaders   = 4
)

var receipt = []byte{0, 0, 4, typeWindowUpdate, 0, 0, 0, 0, 0, 0, 0, 0, 1}

// WrapClient adds receipts to a client's connection, above TLS.
func WrapClient(c net.Conn) net.Conn {
	return &conn{Conn: c, writing: make(chan struct{}, 1), payloadLeft: prefaceBytes}
}

// WrapServer adds receipts to a server's connection, above TLS.
func WrapServer(c net.Conn) net.Conn { return &conn{Conn: c, writing: make(chan struct{}, 1)} }

type conn struct {
	net.Conn
	unansweredSince atomic.Pointer[time.Time] // the first read since the last write; nil: there was none

	writing     chan struct{} // has a value while somebody writes, and guards the rest
	header      []byte        // of the frame that is being written, while it is incomplete
	payloadLeft int
	mayInsert   bool // after that frame; not before the first, and not within a block of headers
}

func (c *conn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	switch since := c.unansweredSince.Load(); {
	case n == 0:
	case since == nil:
		c.unansweredSince.Store(new(time.Now()))
	case time.Since(*since) >= interval:
		select {
		case c.writing <- struct{}{}:
			go c.sendReceipt() // so that reading never waits for the peer; it ends with the connection at the latest
		default:
		}
	}
	return n, err
}

// sendReceipt ends the write that its caller has begun.
func (c *conn) sendReceipt() {
	defer func() { <-c.writing }()
	if c.mayInsert && len(c.header) == 0 && c.payloadLeft == 0 {
		c.unansweredSince.Store(new(time.Now()))
		_, _ = c.Conn.Write(receipt) // gRPC's own calls fail too
	}
}

func (c *conn) Write(p []byte) (int, error) {
	c.writing <- struct{}{}
	defer func() { <-c.writing }()
	c.unansweredSince.Store(nil)
	c.followFrames(p)
	return c.Conn.Write(p)
}

// followFrames notes where in a frame the written bytes end.
func (c *conn) followFrames(written []byte) {
	for len(written) > 0 {
		if c.payloadLeft > 0 {
			n := min(c.payloadLeft, len(written))
			c.payloadLeft -= n
			written = written[n:]
			continue
		}
		n := min(headerBytes-len(c.header), len(written))
		c.header = append(c.header, written[:n]...)
		written = written[n:]
		if h := c.header; len(h) == headerBytes {
			hasHeaders := h[3] == typeHeaders || h[3] == typeContinuation
			c.mayInsert = !hasHeaders || h[4]&flagEndHeaders != 0
			c.payloadLeft = int(h[0])<<16 | int(h[1])<<8 | int(h[2])
			c.header = h[:0]
		}
	}
}
