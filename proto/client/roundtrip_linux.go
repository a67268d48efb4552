package client

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// kernelRoundTrip returns the kernel's round-trip estimate for a TCP connection, or 0. Unlike a
// time measured in this process, it does not grow while the machine is busy, as workers often are.
func kernelRoundTrip(conn net.Conn) (roundTrip time.Duration) {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return 0
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return 0
	}
	_ = raw.Control(func(fd uintptr) { // Control fails only if the connection is closed.
		if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			roundTrip = time.Duration(info.Rtt) * time.Microsecond
		}
	})
	return roundTrip
}
