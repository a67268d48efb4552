package attach

import (
	"bytes"
	"sync/atomic"
	"syscall"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/proto/client"
)

// A second process may wait long for its start, as for the edits of a client that is asleep. Nothing else reads the
// keys until then, so ~. would go unseen.

const (
	ctrlC         = 'C' - '@'
	ctrlZ         = 'Z' - '@'
	ctrlBackslash = '\\' - '@'

	// maxEarlyReads is how many reads of the keys may wait for the process.
	maxEarlyReads = 1024
)

// readKeysBeforeStart takes the terminal at once, and keeps the keys for the process. Until that starts, Ctrl-C,
// Ctrl-\ and Ctrl-Z are for weir itself.
func (a *attachment) readKeysBeforeStart(local *client.Console) {
	if a.terminal.MakeRaw() != nil {
		return // Starting tries again, and says why
	}
	a.env.IsAttached.Store(true)
	var hasStarted atomic.Bool
	keys, starting := local.Stdin, local.Starting
	queue := &keyQueue{reads: make(chan []byte, maxEarlyReads)}
	local.Stdin = queue
	local.Starting = func(checkout string) {
		hasStarted.Store(true)
		starting(checkout)
	}
	go func() { // like every Read of the input, it may outlast the process
		defer close(queue.reads)
		buffer := make([]byte, 4096)
		for queue.err == nil {
			var n int
			n, queue.err = keys.Read(buffer)
			switch typed, isEarly := buffer[:n], !hasStarted.Load(); {
			case isEarly && bytes.ContainsRune(typed, ctrlC):
				exit := cmdenv.QuietExit(128 + int(syscall.SIGINT))
				exit.Interrupts = cmdenv.InterruptGroup // as the terminal would have, if it had not been raw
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

// keyQueue passes on the keys that another goroutine has read.
type keyQueue struct {
	reads chan []byte
	err   error // may be read once reads is closed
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
