//go:build unix

package transport

import (
	"net"
	"syscall"
)

// measureDescriptors returns the number of conn's file descriptor, and the process's limit. It
// reads the limit each time, since an operator may raise it while the node runs.
func measureDescriptors(conn net.Conn) (use descriptorUse) {
	var limit syscall.Rlimit
	socket, ok := conn.(syscall.Conn)
	if !ok || syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return use
	}
	if raw, err := socket.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { use = descriptorUse{uint64(fd), uint64(limit.Cur)} }) // fails only if conn is closed
	}
	return use
}
