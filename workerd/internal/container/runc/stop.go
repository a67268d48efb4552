//go:build linux

package runc

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/workerd/internal/container/runc/pidone"
	"github.com/weirbuild/weir/workerd/internal/process/proclist"
	"github.com/weirbuild/weir/workerd/supervise"
)

// A container is stopped in up to three stages. The command first gets the signal that its user has sent, if any.
// Then all processes get SIGTERM, and the rest of the grace period to end. Finally the container is killed.
//
// The container's process 1 is a tiny program of weir's (package pidone) that starts the command. On an
// architecture without that program, process 1 is the command itself. When process 1 exits, the kernel kills all
// other processes. The signal pidone.Linger tells it to stay after the command has exited.

// stopContainer ends the container, after a grace period if the cause allows one.
func (inst *instance) stopContainer(cause error, ended <-chan struct{}) {
	inst.isStopping.Store(true)
	if inst.Grace != nil {
		grace := inst.passSignal(cause, inst.Grace(cause), ended)
		if grace > 0 && inst.gvisor {
			inst.terminateInGVisor(grace, ended)
		} else if grace > 0 {
			inst.terminateProcesses(grace, ended)
		}
	}
	inst.killUntilEnded(ended)
}

// passSignal gives the command's process group the signal that its user has sent, and returns the rest of the grace period.
func (inst *instance) passSignal(cause error, grace time.Duration, ended <-chan struct{}) time.Duration {
	target := supervise.SignalTarget{Ended: ended, Kill: inst.Kill}
	switch {
	case inst.Streams == nil, !pidone.Available():
		return grace
	case inst.gvisor:
		target.Send = func(signal unix.Signal) {
			if inst.callRunc(context.Background(), "kill", "--all", inst.id, strconv.Itoa(int(signal))) == nil {
				inst.Streams.ReportSignal()
			}
		}
		return inst.Streams.PassSignal(cause, grace, target)
	}
	group := 0
	target.Send = func(signal unix.Signal) {
		group = awaitProcess(inst.findCommandGroup, ended)
		if group == 0 {
			return
		}
		_ = unix.Kill(inst.firstProcess(), pidone.Linger) // each of these processes may just have ended
		_ = unix.Kill(-group, signal)
		_ = unix.Kill(-group, unix.SIGCONT)
		inst.Streams.ReportSignal()
	}
	target.IsHandling = func(signal unix.Signal) bool {
		pids, _ := inst.groups.Processes(inst.group) // on error, the container has ended
		return group != 0 && supervise.IsHandlingSignal(group, slices.Contains(pids, group), pids, signal)
	}
	return inst.Streams.PassSignal(cause, grace, target)
}

// awaitProcess polls find until it returns a pid. It returns 0 after two seconds, or when ended is
// closed. Polling is needed because a program can be running before runc has written its pid file.
func awaitProcess(find func() int, ended <-chan struct{}) int {
	timeUp := time.After(2 * time.Second)
	for {
		if pid := find(); pid != 0 {
			return pid
		}
		select {
		case <-time.After(exitPollInterval):
		case <-ended:
			return 0
		case <-timeUp:
			return 0
		}
	}
}

// findCommandGroup returns the process group of the command that weir's process 1 has started; 0: there is none.
func (inst *instance) findCommandGroup() int {
	first := inst.firstProcess()
	children, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", first)) // the oldest child is listed first
	oldest, _, _ := strings.Cut(string(children), " ")
	pid, err := strconv.Atoi(oldest)
	if err != nil {
		return 0
	}
	if group, err := unix.Getpgid(pid); err != nil || group != pid {
		return 0
	}
	return pid
}

// listProcesses returns the container's processes, without weir's own process 1.
func (inst *instance) listProcesses() []proclist.Process {
	if inst.gvisor {
		return inst.listInGVisor()
	}
	first := inst.firstProcess()
	if first == 0 {
		return nil // runc is still making the container
	}
	pids, _ := inst.groups.Processes(inst.group) // on error, the container has ended
	return proclist.DescribeProcesses(slices.DeleteFunc(pids, func(pid int) bool { return pid == first && pidone.Available() }))
}

// exitPollInterval is how often a container that got SIGTERM is checked.
const exitPollInterval = 50 * time.Millisecond

// terminateProcesses sends SIGTERM to all processes, and waits until none is left or the grace
// period is over. It does not wait for processes that ignore the signal.
//
// Process 1 is first told to linger. Otherwise, for a command such as "deploy; next", it would exit
// as soon as the shell does, and the kernel would kill deploy during its cleanup.
func (inst *instance) terminateProcesses(grace time.Duration, ended <-chan struct{}) {
	over := time.After(grace)
	for told := false; ; told = true { // told: the processes have got their signals
		pids, err := inst.groups.Processes(inst.group)
		if err != nil {
			return // not started yet, or already ended
		}
		// Put process 1 first.
		if i := slices.Index(pids, inst.firstProcess()); i > 0 {
			pids[0], pids[i] = pids[i], pids[0]
		}
		left := false // whether a process is left that is worth waiting for
		for _, pid := range pids {
			signal := stopSignalFor(pid)
			if signal == 0 {
				continue
			}
			left = left || signal == unix.SIGTERM
			if !told { // Signal only in the first round: processes that start later may be part of the job's cleanup.
				_ = unix.Kill(pid, signal) // the process may just have ended
				if signal == unix.SIGTERM && (inst.Streams != nil || inst.ServeGuests != nil) {
					if inst.leadsTerminalGroup(pid) {
						_ = unix.Kill(pid, unix.SIGHUP) // interactive shells catch SIGTERM, and go on
					}
					_ = unix.Kill(pid, unix.SIGCONT) // the process may be suspended
				}
			} else if signal == unix.SIGTERM && inst.hasTerminal() && isSuspended(pid) {
				// Hang up the terminal. An editor whose shell has ended is in the background, and
				// is suspended when it tries to restore the terminal.
				inst.Streams.Terminal.HangUp()
				_ = unix.Kill(pid, unix.SIGCONT) // if the process resumes before the hangup, it is suspended again
			}
		}
		if !told {
			inst.Streams.ReportSignal()
		}
		if !left {
			return
		}
		select {
		case <-ended:
			return
		case <-inst.Kill:
			return
		case <-over:
			return
		case <-time.After(exitPollInterval):
		}
	}
}

func (inst *instance) hasTerminal() bool { return inst.Streams != nil && inst.Streams.Terminal != nil }

func isSuspended(pid int) bool {
	fields := readStatFields(pid)
	return len(fields) > 0 && fields[0] == "T"
}

// firstProcess returns the pid of the container's process 1; 0: it has not started yet.
func (inst *instance) firstProcess() int {
	text, _ := os.ReadFile(inst.pidFile())
	pid, _ := strconv.Atoi(string(text))
	return pid
}

// stopSignalFor returns the signal with which a process is told to end; 0: none.
func stopSignalFor(pid int) unix.Signal {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	status := string(text)
	first := strings.HasSuffix(statusField(status, "NSpid:"), "\t1")
	switch {
	case err != nil, strings.HasPrefix(statusField(status, "State:"), "Z"), !first && hasSignal(status, "SigIgn:", unix.SIGTERM):
		return 0
	case first && !hasSignal(status, "SigCgt:", unix.SIGTERM):
		if pidone.Available() {
			return pidone.Linger
		}
		// Process 1 is the command itself. Stop it, so that it starts nothing while the others
		// clean up.
		return unix.SIGSTOP
	}
	return unix.SIGTERM
}

// hasSignal reports whether a signal is in a signal set of /proc/PID/status.
func hasSignal(status, set string, s unix.Signal) bool {
	mask, err := strconv.ParseUint(statusField(status, set), 16, 64)
	return err == nil && mask&(1<<(uint(s)-1)) != 0
}

// statusField returns the value of a line of /proc/PID/status.
func statusField(status, name string) string {
	for line := range strings.Lines(status) {
		if value, ok := strings.CutPrefix(line, name); ok {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

// killUntilEnded kills the container repeatedly until it has ended, because it may not have started yet.
func (inst *instance) killUntilEnded(ended <-chan struct{}) {
	backoff := retry.Backoff{Min: 10 * time.Millisecond, Max: time.Second}
	for {
		if inst.callRunc(context.Background(), "kill", inst.id, "KILL") != nil {
			// The runtime knows a container only once it has made the mounts, and a file server may hold one for ever.
			pids, _ := inst.groups.Processes(inst.group) // on failure, the loop tries again
			for _, pid := range pids {
				_ = unix.Kill(pid, unix.SIGKILL) // the process may just have ended
			}
		}
		select {
		case <-ended:
			return
		case <-time.After(backoff.Next()):
		}
	}
}
