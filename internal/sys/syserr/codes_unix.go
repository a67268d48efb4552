//go:build unix

package syserr

import "syscall"

const (
	connectionRefused = syscall.ECONNREFUSED
	addressInUse      = syscall.EADDRINUSE
)

var (
	diskFull  = []error{syscall.ENOSPC, syscall.EDQUOT}
	exhausted = []error{syscall.EIO, syscall.EROFS, syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM}
)
