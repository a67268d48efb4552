//go:build unix

package supervise

import (
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

// stopping is the progress of a command through its grace period.
type stopping struct {
	*job
	// the user's signal while the first process's group handles it; 0 once the group has got
	// SIGTERM
	pending syscall.Signal
}

// beginStop tells the first process's group to end.
func (j *job) beginStop(o *stopOrder) *stopping {
	s := &stopping{job: j, pending: o.Signal}
	j.wantsTerminal.Store(false)
	if o.Signal == 0 {
		j.terminateGroup(j.pid)
	} else {
		_ = unix.Kill(-j.pid, o.Signal) // ESRCH: it has just exited
		_ = unix.Kill(-j.pid, unix.SIGCONT)
	}
	j.sendNews(report{HasSignalled: true})
	return s
}

// endPendingSignal stops waiting for the group to act on the user's signal.
func (s *stopping) endPendingSignal() {
	if s.pending == 0 {
		return
	}
	s.pending = 0
	s.terminateGroup(s.pid)
	if s.hasFirstExited() {
		s.terminateOrphans()
	}
}

// checkProgress sends SIGTERM once the group has finished handling the user's signal, and asks for
// a hangup if a process is stuck on the terminal. It is called at each tick, and when the first
// process has exited.
func (s *stopping) checkProgress() {
	if s.pending != 0 && !IsHandlingSignal(s.pid, !s.hasFirstExited(), listProcesses(), s.pending) {
		s.endPendingSignal()
	}
	// Ask for a hangup. An editor whose shell has ended is suspended when it tries to restore the
	// terminal from the background, and would stay so until it is killed.
	if s.wantsTerminal.Swap(false) {
		s.sendNews(report{NeedsHangup: true})
		for _, group := range s.listOrphanGroups() {
			_ = unix.Kill(-group, unix.SIGCONT) // if the process resumes before the hangup, it is suspended again
		}
	}
}

// IsHandlingSignal reports whether a process group that has got the user's signal should get more
// time to handle it. It should if a member does not ignore the signal, or if the leader still runs:
// a leader that ignores Ctrl-C may want to finish. After SIGHUP a running leader is not enough,
// since the user is no longer waiting. pids must include the group's members.
func IsHandlingSignal(group int, hasLeader bool, pids []int, signal syscall.Signal) bool {
	if hasLeader && signal != unix.SIGHUP {
		return true
	}
	return slices.ContainsFunc(pids, func(pid int) bool {
		its, err := unix.Getpgid(pid)
		return err == nil && its == group && takesSignal(pid, signal)
	})
}

// terminateGroup asks a process group to end, even if it is suspended.
func (j *job) terminateGroup(group int) {
	_ = unix.Kill(-group, unix.SIGTERM) // ESRCH: it has just exited
	if j.command.HasTerminal {
		_ = unix.Kill(-group, unix.SIGHUP) // interactive shells ignore SIGTERM
	}
	_ = unix.Kill(-group, unix.SIGCONT)
}

// terminateOrphans sends SIGTERM to the process groups that the first process has left behind.
func (j *job) terminateOrphans() {
	for _, group := range j.listOrphanGroups() {
		if group != j.pid {
			j.terminateGroup(group)
		}
	}
}

func (j *job) listOrphanGroups() (groups []int) {
	for _, pid := range j.listOrphans() {
		if group, err := unix.Getpgid(pid); err == nil && group > 1 && group != unix.Getpgrp() {
			groups = append(groups, group)
		}
	}
	slices.Sort(groups)
	return slices.Compact(groups)
}

// sendNews sends a report that is not the command's last.
func (s *supervisor) sendNews(news report) {
	_ = s.reports.Encode(news) // fails only if the caller is gone
}
