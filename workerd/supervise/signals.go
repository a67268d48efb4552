//go:build linux

package supervise

import (
	"os"
	"os/signal"
	"syscall"
	"unsafe"
)

// Go and the C library reserve these signals, so signal.Notify does not affect them.
const (
	firstReserved = 32
	lastReserved  = 34
	sigIgn        = 1
)

// kernelAction is the kernel's struct sigaction. Its zero value is the default action.
type kernelAction struct {
	handler, flags, restorer uintptr
	mask                     uint64
}

// resetIgnoredSignals stops ignoring signals that the caller ignored, because commands would
// inherit that.
func resetIgnoredSignals() {
	signal.Notify(make(chan os.Signal, 1))
	for s := firstReserved; s <= lastReserved; s++ {
		var now kernelAction
		if errno := setAction(s, nil, &now); errno == 0 && now.handler == sigIgn {
			_ = setAction(s, &kernelAction{}, nil) // best effort
		}
	}
}

func setAction(number int, to, old *kernelAction) syscall.Errno {
	_, _, errno := syscall.RawSyscall6(syscall.SYS_RT_SIGACTION, uintptr(number),
		uintptr(unsafe.Pointer(to)), uintptr(unsafe.Pointer(old)), unsafe.Sizeof(to.mask), 0, 0)
	return errno
}
