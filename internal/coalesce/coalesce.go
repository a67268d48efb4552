// Package coalesce sends the TLS records of one write in one system call. crypto/tls makes a call for
// each record of 16 KiB, and each call may wake the receiver. Nothing is delayed: all bytes have been
// passed on when the write to the TLS connection returns.
package coalesce

import (
	"net"
	"sync"
	"sync/atomic"
)

// buffers are shared, so that an idle connection has none.
var buffers = sync.Pool{New: func() any { return new([]byte) }}

// Conn is the connection below TLS. It holds records back only during a write through Above.
type Conn struct {
	net.Conn
	// expected is how many bytes of plain text the current write has left. A record is longer than its
	// text, so this is never positive after the last record.
	expected atomic.Int64
	held     *[]byte // nil: nothing; crypto/tls writes one record at a time
}

// Below returns the connection to pass to tls.Client or tls.Server.
func Below(raw net.Conn) *Conn { return &Conn{Conn: raw} }

func (c *Conn) Write(record []byte) (int, error) {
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

func (c *Conn) writeHeldRecords() error {
	_, err := c.Conn.Write(*c.held)
	*c.held = (*c.held)[:0]
	buffers.Put(c.held)
	c.held = nil
	return err
}

// Above returns the connection to write to, given the TLS connection that runs on c.
func (c *Conn) Above(secure net.Conn) net.Conn { return aboveConn{secure, c} }

type aboveConn struct {
	net.Conn
	below *Conn
}

func (c aboveConn) Write(p []byte) (int, error) {
	c.below.expected.Store(int64(len(p)))
	return c.Conn.Write(p)
}
