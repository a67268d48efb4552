package vat

import (
	"net"

	"golang.org/x/sys/unix"
)

// withQuickAck makes a connection acknowledge at once what it reads. OCaml's programs write each
// message alone and leave Nagle's algorithm on: each would wait 40 ms for its predecessor.
func withQuickAck(c net.Conn) net.Conn {
	if tcp, ok := c.(*net.TCPConn); ok {
		return quickAckConn{tcp}
	}
	return c
}

type quickAckConn struct{ *net.TCPConn }

// Read implements net.Conn.
func (c quickAckConn) Read(b []byte) (int, error) {
	n, err := c.TCPConn.Read(b)
	if raw, e := c.SyscallConn(); e == nil {
		_ = raw.Control(func(fd uintptr) { // without it all works, but slowly
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_QUICKACK, 1)
		})
	}
	return n, err
}
