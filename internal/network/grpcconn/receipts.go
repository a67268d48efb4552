package grpcconn

import (
	"net"
	"sync/atomic"
	"time"
)

// This file keeps gRPC connections alive on slow links. On such a link, a keepalive ping is
// queued behind the sender's own data, and the receiver's gRPC acknowledges data only after half a
// megabyte. The sender therefore considers a peer dead although it is busy receiving.
//
// A connection with receipts answers a steady flow of data with a receipt: a WINDOW_UPDATE frame
// that adds one byte to the connection's flow-control window. Every HTTP/2 peer accepts that frame
// without a reply. An unsolicited ping acknowledgement would not work, because Node.js then closes
// the connection.

// receiptInterval is how long data may keep arriving unanswered before a receipt is sent.
const receiptInterval = 500 * time.Millisecond

// Parts of HTTP/2, from RFC 9113.
const (
	prefaceBytes     = 24 // size of the client's connection preface
	headerBytes      = 9  // size of a frame header: length (3), type (1), flags (1) and stream (4)
	typeHeaders      = 1
	typeWindowUpdate = 8
	typeContinuation = 9
	flagEndHeaders   = 4
)

var receipt = []byte{0, 0, 4, typeWindowUpdate, 0, 0, 0, 0, 0, 0, 0, 0, 1}

// ClientWithReceipts adds receipts to a client's connection, above TLS.
func ClientWithReceipts(c net.Conn) net.Conn {
	return &receiptConn{Conn: c, writing: make(chan struct{}, 1), payloadLeft: prefaceBytes}
}

// ServerWithReceipts adds receipts to a server's connection, above TLS.
func ServerWithReceipts(c net.Conn) net.Conn {
	return &receiptConn{Conn: c, writing: make(chan struct{}, 1)}
}

type receiptConn struct {
	net.Conn
	unansweredSince atomic.Pointer[time.Time] // time of the first read since the last write; nil: there was none

	writing     chan struct{} // a lock: holds a value during a write, and guards the fields below
	header      []byte        // the incomplete header of the frame that is being written
	payloadLeft int
	// mayInsert is true if a receipt may follow the current frame. It is false before the first
	// frame, and within a header block.
	mayInsert bool
}

func (c *receiptConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	switch since := c.unansweredSince.Load(); {
	case n == 0:
	case since == nil:
		c.unansweredSince.Store(new(time.Now()))
	case time.Since(*since) >= receiptInterval:
		select {
		case c.writing <- struct{}{}:
			// Send in a goroutine, so that reading never waits for the peer. The goroutine ends
			// when the connection does, at the latest.
			go c.sendReceipt()
		default:
		}
	}
	return n, err
}

// sendReceipt writes a receipt if the output is between two frames. The caller has taken the
// c.writing lock, and sendReceipt releases it.
func (c *receiptConn) sendReceipt() {
	defer func() { <-c.writing }()
	if c.mayInsert && len(c.header) == 0 && c.payloadLeft == 0 {
		c.unansweredSince.Store(new(time.Now()))
		_, _ = c.Conn.Write(receipt) // if this fails, gRPC's own reads and writes fail too
	}
}

func (c *receiptConn) Write(p []byte) (int, error) {
	c.writing <- struct{}{}
	defer func() { <-c.writing }()
	c.unansweredSince.Store(nil)
	c.followFrames(p)
	return c.Conn.Write(p)
}

// followFrames parses the written bytes to track the current position within an HTTP/2 frame.
func (c *receiptConn) followFrames(written []byte) {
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
