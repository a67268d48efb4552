package grpcconn

import (
	"net"
	"sync"
	"sync/atomic"
)

// This file sends the TLS records of one write in one system call. crypto/tls makes a call for
// each record of 16 KiB, and each call may wake the receiver. Nothing is delayed: all bytes have been
// passed on when the write to the TLS connection returns.

// buffers are shared, so that an idle connection has none.
var buffers = sync.Pool{New: func() any { return new([]byte) }}

// CoalescingConn is the connection below TLS. It holds records back only during a write through Above.
type CoalescingConn struct {
	net.Conn
	// expected is how many bytes of plain text the current write has left. A record is longer than its
	// text, so this is never positive after the last record.
	expected atomic.Int64
	held     *[]byte // nil: nothing; crypto/tls writes one record at a time
}

// CoalesceBelow returns the connection to pass to tls.Client or tls.Server.
func CoalesceBelow(raw net.Conn) *CoalescingConn { return &CoalescingConn{Conn: raw} }

func (c *CoalescingConn) Write(record []byte) (int, error) {
	isLast := c.expected.Add(-int64(len(record))) <= 0
	if c.held == nil && isLast {
		return c.Conn.Write(record)
	}
	if c.held == nil {
		c.held = buffers.Get().(*[]byte)
	}
	*c.held = append(*c.held, record...)
	if isLast {
		if err := c.writeHeldRecords(); err != nil {
			return 0, err
		}
	}
	return len(record), nil
}

func (c *CoalescingConn) writeHeldRecords() error {
	_, err := c.Conn.Write(*c.held)
	*c.held = (*c.held)[:0]
	buffers.Put(c.held)
	c.held = nil
	return err
}

// Above returns the connection to write to, given the TLS connection that runs on c.
func (c *CoalescingConn) Above(secure net.Conn) net.Conn { return aboveConn{secure, c} }

type aboveConn struct {
	net.Conn
	below *CoalescingConn
}

func (c aboveConn) Write(p []byte) (int, error) {
	c.below.expected.Store(int64(len(p)))
	return c.Conn.Write(p)
}
