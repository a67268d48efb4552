package vat

import (
	"net"

	"golang.org/x/sys/unix"
)

// withQuickAck disables delayed ACKs on a connection. OCaml's programs write each message separately
// and leave Nagle's algorithm on, so each message would wait 40 ms for the ACK of the previous one.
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
		_ = raw.Control(func(fd uintptr) { // a failure only costs speed
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_QUICKACK, 1)
		})
	}
	return n, err
}
