//go:build unix

package supervise

import (
	"net"
	"os"
	"sync"

	"golang.org/x/sys/unix"
)

// The socket that has carried a command's terminal stays open. The supervisor sends a byte when the
// command is suspended, and resumes the command when the caller answers with a byte.

// firstHasExited is the byte that the supervisor sends on the terminal's socket when the first
// process has exited and the wait for leftovers begins.
const firstHasExited = 1

// serveSuspensions runs in the supervisor. It reports each suspension of the command on the socket,
// which it takes over, and resumes the command at the caller's answer. Call stop when the command
// has ended.
func (j *job) serveSuspensions(socket int) (stop func()) {
	_ = unix.SetNonblock(socket, true) // so that Close ends a Read; it fails only for a bad descriptor
	caller := os.NewFile(uintptr(socket), "terminal socket")
	var serving sync.WaitGroup
	serving.Go(func() {
		for message := []byte{0}; ; {
			select {
			case <-j.stops:
			case <-j.firstExited:
				return
			}
			_, _ = caller.Write(message) // if this fails, so does the Read
			if _, err := caller.Read(message); err != nil {
				return
			}
			select {
			case <-j.firstExited:
				return
			case <-j.stops: // Somebody else has resumed the command, and it was suspended again. Drop that event.
			default:
			}
			_ = unix.Kill(-j.pid, unix.SIGCONT) // ESRCH: it has just exited
		}
	})
	return func() { caller.Close(); serving.Wait() }
}

// receiveSuspensions runs in the caller. For each suspension that the supervisor reports, it sends
// a function that resumes the command. It returns when the socket is closed.
func (r *relay) receiveSuspensions(supervisor *net.UnixConn, to chan<- func()) {
	resume := func() { _, _ = supervisor.Write([]byte{0}) } // fails only if the command has ended
	for message := []byte{0}; ; {
		if _, err := supervisor.Read(message); err != nil {
			return
		}
		if message[0] == firstHasExited {
			r.awaitsLeftovers.Store(true)
			return
		}
		select {
		case to <- resume:
		case <-r.ended:
			return
		}
	}
}

// reportSuspensions tells the user of each suspension, until the process has ended. It first copies
// the pending output, with which a program such as an editor restores the screen.
func (o *terminalOutput) reportSuspensions(suspensions <-chan func(), user *Terminal) {
	for {
		select {
		case resume := <-suspensions:
			if user.Suspended == nil {
				resume()
				continue
			}
			_ = controlFile(o.master, o.copyWaiting) // the error only says why no more output is waiting
			user.Suspended(resume)
		case <-o.ended:
			return
		}
	}
}
