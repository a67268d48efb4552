package attach

import (
	"bytes"
	"sync/atomic"
	"syscall"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/proto/client"
)

// A second process in a running job can take long to start, for example while it waits for the
// edits of a suspended client. This file reads the keyboard during that wait. Otherwise nothing
// would notice the escape sequence ~. until the process starts.

const (
	ctrlC         = 'C' - '@'
	ctrlZ         = 'Z' - '@'
	ctrlBackslash = '\\' - '@'

	// maxEarlyReads is how many chunks of keyboard input are buffered until the remote process
	// reads them.
	maxEarlyReads = 1024
)

// readKeysBeforeStart puts the terminal into raw mode at once, and buffers the keys for the remote
// process. Until that process starts, Ctrl-C, Ctrl-\ and Ctrl-Z act on weir itself.
func (a *attachment) readKeysBeforeStart(local *client.Console) {
	if a.terminal.MakeRaw() != nil {
		return // local.Starting tries again, and reports the error
	}
	a.env.IsAttached.Store(true)
	var hasStarted atomic.Bool
	keys := local.Stdin
	starting := local.Starting
	queue := &keyQueue{reads: make(chan []byte, maxEarlyReads)}
	local.Stdin = queue
	local.Starting = func(checkout string) {
		hasStarted.Store(true)
		starting(checkout)
	}
	// Like any read of standard input, this goroutine may still be blocked after the remote process
	// has ended.
	go func() {
		defer close(queue.reads)
		buffer := make([]byte, 4096)
		for queue.err == nil {
			var n int
			n, queue.err = keys.Read(buffer)
			typed := buffer[:n]
			isEarly := !hasStarted.Load()
			switch {
			case isEarly && bytes.ContainsRune(typed, ctrlC):
				exit := cmdenv.QuietExit(128 + int(syscall.SIGINT))
				// Send SIGINT to the whole process group, as the terminal would if it were not in
				// raw mode.
				exit.Interrupts = cmdenv.InterruptGroup
				a.requestStop(&stopRequest{exit: exit, isUrgent: true})
			case isEarly && bytes.ContainsRune(typed, ctrlBackslash):
				a.requestStop(&stopRequest{exit: cmdenv.QuietExit(128 + int(syscall.SIGQUIT)), isUrgent: true})
			case isEarly && bytes.ContainsRune(typed, ctrlZ):
				a.terminal.Suspend()
			default:
				queue.reads <- bytes.Clone(typed)
			}
		}
	}()
}

// keyQueue is a reader for the keys that another goroutine has read from the terminal.
type keyQueue struct {
	reads chan []byte
	err   error // the terminal's read error; valid once reads is closed
	rest  []byte
}

func (q *keyQueue) Read(p []byte) (int, error) {
	for len(q.rest) == 0 {
		var isOpen bool
		q.rest, isOpen = <-q.reads
		if !isOpen {
			return 0, q.err
		}
	}
	n := copy(p, q.rest)
	q.rest = q.rest[n:]
	return n, nil
}
