package cmdenv

import "syscall"

// awaitSignalHandlers waits for any thread that has taken a signal, and was preempted before it could
// handle it. Go makes each thread run the system call in another signal handler, and its handlers do
// not interrupt each other. It reports false in a binary with cgo, where Go cannot do that.
func awaitSignalHandlers() bool {
	_, _, errno := syscall.AllThreadsSyscall(syscall.SYS_GETPID, 0, 0, 0)
	return errno == 0
}
