//go:build unix

package supervise

import (
	"net"
	"os"
	"sync"

	"golang.org/x/sys/unix"
)

// The socket that has carried a command's terminal stays open. The supervisor sends a byte when the command has
// stopped, and continues it when the caller answers with one.

// firstHasExited is the byte that the supervisor sends instead when it begins to wait for leftovers.
const firstHasExited = 1

// serveSuspensions is the supervisor's side. It takes over the socket. Call stop when the command has ended.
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
			_, _ = caller.Write(message) // then the Read fails too
			if _, err := caller.Read(message); err != nil {
				return
			}
			select {
			case <-j.firstExited:
				return
			case <-j.stops: // somebody else has continued it, and it has stopped again
			default:
			}
			_ = unix.Kill(-j.pid, unix.SIGCONT) // ESRCH: it has just exited
		}
	})
	return func() { caller.Close(); serving.Wait() }
}

// receiveSuspensions is the caller's side. It returns when the socket is closed.
func (r *relay) receiveSuspensions(supervisor *net.UnixConn, to chan<- func()) {
	resume := func() { _, _ = supervisor.Write([]byte{0}) } // it fails if the command has ended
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

// reportSuspensions tells the user of each suspension, until the process has ended. It first copies the output, in
// which a program such as an editor gives the screen back.
func (o *terminalOutput) reportSuspensions(suspensions <-chan func(), user *Terminal) {
	for {
		select {
		case resume := <-suspensions:
			if user.Suspended == nil {
				resume()
				continue
			}
			_ = controlFile(o.master, o.copyWaiting) // it says why there is no more
			user.Suspended(resume)
		case <-o.ended:
			return
		}
	}
}
