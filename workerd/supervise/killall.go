//go:build unix

package supervise

import (
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/internal/retry"
)

// killAll kills until no process of the command is left. A process that forks during one
// pass is found in the next.
func (j *job) killAll() {
	backoff := retry.Backoff{Min: time.Millisecond, Max: 20 * time.Millisecond}
	for {
		select {
		case <-j.allExited:
			return
		default:
			j.signalAll()
		}
		select {
		case <-j.allExited:
			return
		case <-time.After(backoff.Next()):
		}
	}
}

// signalAll sends SIGKILL to every process of the command that it can find.
func (j *job) signalAll() {
	j.isKilling.Store(true)
	if j.mode.HasNamespaces() {
		_ = unix.Kill(-1, unix.SIGKILL) // everything in the namespace but us
		return
	}
	found := j.listOrphans()
	for i := 0; i < len(found); i++ {
		pid := found[i]
		if j.mode != ProcessGroup {
			found = append(found, listChildren(pid)...)
		}
		// Killing a whole group at once stops chains of short-lived processes. Every
		// group below us belongs to the command.
		if group, err := unix.Getpgid(pid); err == nil && group > 1 && group != unix.Getpgrp() {
			_ = unix.Kill(-group, unix.SIGKILL)
		}
		_ = unix.Kill(pid, unix.SIGKILL)
	}
}

// listOrphans returns the processes from which a search for all of the command's processes must
// start. These are our children, which include adopted orphans, or in mode ProcessGroup all
// processes of our session.
func (j *job) listOrphans() []int {
	if j.mode == ProcessGroup {
		return listSession(os.Getpid())
	}
	return listChildren(os.Getpid())
}

// listSession returns the processes of a session that this process may kill, except for itself.
func listSession(session int) []int {
	self := os.Getpid()
	return slices.DeleteFunc(listProcesses(), func(pid int) bool {
		its, err := unix.Getsid(pid)
		isOtherMember := err == nil && its == session && pid != self
		return !isOtherMember || unix.Kill(pid, 0) != nil || isZombie(pid)
	})
}

// awaitEmptySession returns when no other process is in a session. It looks twice, because a process
// may fork and exit during one look.
func awaitEmptySession(session int) {
	backoff := retry.Backoff{Min: time.Millisecond, Max: 50 * time.Millisecond}
	for empty := 0; empty < 2; empty++ {
		if len(listSession(session)) > 0 {
			empty = -1
			time.Sleep(backoff.Next())
		}
	}
}
