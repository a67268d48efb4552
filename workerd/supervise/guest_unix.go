//go:build unix

package supervise

import (
	"context"
	"encoding/gob"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/internal/retry"
)

// Each guest has a socket of its own between caller and supervisor. The caller sends a signal as
// one byte, and closes its writing side to hang up. The supervisor sends reports. If the command
// has ended, it closes the socket without sending the final report.

// runGuest is the caller's side of a guest.
func (p *process) runGuest(ctx context.Context, g Guest) (Exit, error) {
	p.tainted.Store(true)
	p.hadGuests.Store(true)
	conn, theirs, err := controlSocket()
	if err != nil {
		return Exit{}, err
	}
	defer conn.Close()
	hangUp := func() { _ = conn.CloseWrite() } // fails only if the guest has ended
	streams, err := startRelay(g.Streams, io.Discard, hangUp)
	if err != nil {
		theirs.Close()
		return Exit{}, err
	}
	start := &startOrder{Argv: g.Argv, Env: g.Env}
	err = p.orders.sendOrder(order{Guest: start}, append([]*os.File{theirs}, start.addStreams(g.Streams, streams, nil)...)...)
	theirs.Close()
	streams.closeFarEnds()
	var stopping sync.WaitGroup
	defer stopping.Wait()
	stopping.Go(func() {
		// fails only if the guest has ended
		send := func(signal syscall.Signal) { _, _ = conn.Write([]byte{byte(signal)}) }
		if StopGuest(ctx, g.Streams, SignalTarget{Send: send, Ended: streams.ended}) {
			hangUp()
		}
	})
	var rep report
	if err == nil {
		rep, err = receiveReport(gob.NewDecoder(conn), g.Streams)
	}
	switch outErr := streams.finishCopying(); {
	case outErr != nil:
		return Exit{}, outErr
	case err != nil:
		return Exit{}, ErrCommandEnded
	}
	return streams.reportLeftovers(g.Streams, rep), rep.err()
}

// startGuest is the supervisor's side of a guest. It must run on the thread that has started the
// command, whose namespaces and restrictions the guest inherits.
func (j *job) startGuest(o order) {
	defer closeAll(o.files[1:])
	socket := os.NewFile(uintptr(o.files[0]), "guest")
	conn, err := net.FileConn(socket)
	socket.Close()
	if err != nil {
		return
	}
	c := *o.Guest
	c.Dir = j.command.Dir
	c.User = j.command.User
	c.Group = j.command.Group
	c.OOMScore = j.command.OOMScore
	pid, outputs, exits, err := j.launchGuest(c, o.files[1:])
	j.guests.Go(func() {
		defer conn.Close()
		reports := gob.NewEncoder(conn)
		rep := reportStartError(err)
		if err == nil {
			rep, err = j.awaitGuest(c, pid, outputs, exits, conn, reports)
			closeAll(outputs)
		}
		if !errors.Is(err, ErrCommandEnded) {
			_ = reports.Encode(rep) // fails only if the caller is gone
		}
	})
}

// launchGuest starts a guest. It returns ErrCommandEnded once the command's first process has
// exited, because reapChildren may then already have found that no process is left.
func (j *job) launchGuest(c startOrder, files []int) (pid int, outputs outputFiles, exits chan syscall.WaitStatus, err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	select {
	case <-j.firstExited:
		return 0, nil, nil, ErrCommandEnded
	default:
	}
	if pid, outputs, err = launchCommand(c, files, true); err != nil {
		return 0, nil, nil, err
	}
	exits = make(chan syscall.WaitStatus, 1)
	j.guestExits[pid] = exits
	return pid, outputs, exits, nil
}

// awaitGuest returns when no process of a guest's session is left.
func (j *job) awaitGuest(
	c startOrder,
	pid int,
	outputs outputFiles,
	exits <-chan syscall.WaitStatus,
	caller net.Conn,
	reports *gob.Encoder,
) (report, error) {
	defer killSession(pid)
	hangup := make(chan struct{})
	signals := make(chan syscall.Signal, 1)
	j.guests.Go(func() { // This goroutine ends when the connection is closed.
		defer close(hangup)
		message := []byte{0}
		if _, err := caller.Read(message); err == nil {
			signals <- syscall.Signal(message[0])
			_, _ = caller.Read(message)
		}
	})
	var graceOver <-chan time.Time
	for hangup := hangup; ; {
		select {
		case status := <-exits:
			if j.isKilling.Load() { // A shell can exit with 0 if its child is killed just before it.
				return report{}, ErrCommandEnded
			}
			select {
			case <-j.firstExited: // The command's end is what killed the guest.
				if status.Signal() == unix.SIGKILL {
					return report{}, ErrCommandEnded
				}
			default:
			}
			rep := report{Exit: exitOf(status, hangup == nil)}
			if !c.AwaitsLeftovers || hangup == nil || len(listSession(pid)) == 0 {
				return rep, nil
			}
			interrupt := make(chan struct{})
			j.guests.Go(func() {
				defer close(interrupt)
				select {
				case <-hangup:
				case <-j.firstExited: // In mode ProcessGroup, nothing else would end the guest's session.
				}
			})
			rep.Leftovers = awaitSession(pid, outputs, interrupt, &rep.Exit)
			if j.isKilling.Load() { // The leftovers were killed with the command, whose own end may be noticed later.
				return report{}, ErrCommandEnded
			}
			select {
			case <-j.firstExited: // The command's end may have cut off the leftovers' output.
				return report{}, ErrCommandEnded
			default:
				return rep, nil
			}
		case <-j.firstExited:
			return report{}, ErrCommandEnded
		case signal := <-signals:
			_ = unix.Kill(-pid, signal) // ESRCH: it has just exited
			_ = unix.Kill(-pid, unix.SIGCONT)
			_ = reports.Encode(report{HasSignalled: true}) // fails only if the caller is gone
		case <-hangup:
			_ = unix.Kill(-pid, unix.SIGHUP) // ESRCH: it has just exited
			_ = unix.Kill(-pid, unix.SIGCONT)
			hangup = nil
			graceOver = time.After(HangupGrace)
		case <-graceOver:
			killSession(pid)
		}
	}
}

// killSession kills the processes of a session until none is left.
func killSession(session int) {
	backoff := retry.Backoff{Min: time.Millisecond, Max: 50 * time.Millisecond}
	for pids := listSession(session); len(pids) > 0; pids = listSession(session) {
		for _, pid := range pids {
			_ = unix.Kill(pid, unix.SIGKILL)
		}
		time.Sleep(backoff.Next())
	}
}
