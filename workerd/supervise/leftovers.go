//go:build unix

package supervise

import (
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/workerd/internal/process/proclist"
)

// exitOfKilledLeftovers is reported instead of the first process's exit if the command is stopped while its
// leftover processes still run. Their work is part of the command's, so the command has not
// succeeded.
var exitOfKilledLeftovers = Exit{Code: -1, Signal: unix.SIGKILL, Stopped: true}

// awaitLeftovers waits up to LeftoverGrace for the processes that have outlived the first one, and
// returns the names of those that still run then. If the command is stopped first, it sets *exit to
// exitOfKilledLeftovers.
func (j *job) awaitLeftovers(outputs outputFiles, exit *Exit) []string {
	if j.command.PIDFile != "" {
		// The process is in a container, whose process 1 adopts the orphans, so watch its session.
		session := readPIDFile(j.command.PIDFile)
		if session <= 1 {
			return nil
		}
		defer killSession(session)
		exit.HadLeftovers = len(listSession(session)) > 0
		return awaitSession(session, outputs, j.orders, exit)
	}
	graceOver, stop := StartLeftoverGrace(outputs.isFull)
	defer stop()
	for {
		select {
		case <-j.allExited:
			return nil
		case <-j.term:
			*exit = exitOfKilledLeftovers
			return nil
		case o := <-j.orders:
			if o.Guest == nil { // This is a stop order, or the caller is gone.
				*exit = exitOfKilledLeftovers
				return nil
			}
			j.startGuest(o) // startGuest refuses it, since the first process has ended
		case <-graceOver:
			pids := j.listOrphans()
			for i := 0; i < len(pids) && j.mode != ProcessGroup; i++ {
				pids = append(pids, listChildren(pids[i])...)
			}
			return proclist.ListNames(pids)
		}
	}
}

// awaitSession waits up to LeftoverGrace for a session to become empty, and returns the names of
// the processes that still run then. If it is interrupted, it returns nil and sets *exit to exitOfKilledLeftovers.
func awaitSession[T any](session int, outputs outputFiles, interrupt <-chan T, exit *Exit) []string {
	graceOver, stop := StartLeftoverGrace(outputs.isFull)
	defer stop()
	backoff := retry.Backoff{Min: time.Millisecond, Max: 50 * time.Millisecond}
	for len(listSession(session)) > 0 {
		select {
		case <-graceOver:
			return proclist.ListNames(listSession(session))
		case <-interrupt:
			*exit = exitOfKilledLeftovers
			return nil
		case <-time.After(backoff.Next()):
		}
	}
	return nil
}

// interruptLeftovers kills the processes on a terminal if the first process has ended, and reports
// whether it has. For a guest, which leads its session, the sign of that end is that the terminal
// has no foreground group.
func (r *relay) interruptLeftovers(master *os.File) (hasEnded bool) {
	// controlFile fails once master is closed, and Close waits for a running call. So r.kill cannot
	// hit the supervisor's next command.
	_ = controlFile(master, func(fd int) error {
		foreground, err := unix.IoctlGetInt(fd, unix.TIOCGPGRP)
		hasEnded = r.awaitsLeftovers.Load() || (err == nil && foreground == 0)
		if hasEnded && !r.isInterrupted.Swap(true) {
			r.kill()
		}
		return nil
	})
	return hasEnded
}

// reportLeftovers tells the user what has become of the leftovers, and returns the process's exit.
func (r *relay) reportLeftovers(s *Streams, rep report) Exit {
	s.ReportLeftovers(rep.Leftovers)
	if r.isInterrupted.Load() && rep.Exit.Stopped {
		s.Notice(InterruptNotice)
		return Exit{Code: -1, Signal: unix.SIGINT, Stopped: true}
	}
	return rep.Exit
}

// outputFiles are the supervisor's copies of a process's standard output and error.
type outputFiles []int

// holdOutputs duplicates the file descriptors, and leaves out those that it cannot duplicate.
func holdOutputs(files ...uintptr) (held outputFiles) {
	for _, fd := range files {
		if own, err := unix.FcntlInt(fd, unix.F_DUPFD_CLOEXEC, 0); err == nil {
			held = append(held, own)
		}
	}
	return held
}

// isFull reports whether a write to one of the files would wait.
func (files outputFiles) isFull() bool {
	return slices.ContainsFunc(files, func(fd int) bool {
		ready, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLOUT}}, 0)
		return ready == 0 && err == nil
	})
}
