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
	"github.com/weirbuild/weir/workerd/internal/container/pidone"
	"github.com/weirbuild/weir/workerd/internal/proclist"
)

// stopContainer ends the container, after a grace period if the cause allows one.
func (k *instance) stopContainer(cause error, ended <-chan struct{}) {
	k.isStopping.Store(true)
	if k.Grace != nil {
		if grace := k.Grace(cause); grace > 0 && k.gvisor {
			k.terminateInGVisor(grace, ended)
		} else if grace > 0 {
			k.terminateProcesses(grace, ended)
		}
	}
	k.killUntilEnded(ended)
}

// listProcesses returns the container's processes, without weir's own process 1.
func (k *instance) listProcesses() []proclist.Process {
	if k.gvisor {
		return k.listInGVisor()
	}
	first := k.firstProcess()
	if first == 0 {
		return nil // runc is still making the container
	}
	pids, _ := k.groups.Processes(k.group) // none: it has ended
	return proclist.DescribeProcesses(slices.DeleteFunc(pids, func(pid int) bool { return pid == first && pidone.Available() }))
}

// exitPollInterval is how often a container that got SIGTERM is checked.
const exitPollInterval = 50 * time.Millisecond

// terminateProcesses sends SIGTERM to all processes, and waits until none is left or the grace period is
// over. It does not wait for processes that ignore the signal.
//
// Process 1 is first told to stay. Otherwise it would exit with the shell of "deploy; next", and the kernel
// would kill deploy during its cleanup.
func (k *instance) terminateProcesses(grace time.Duration, ended <-chan struct{}) {
	over := time.After(grace)
	for told := false; ; told = true {
		pids, err := k.groups.Processes(k.group)
		if err != nil {
			return // not started yet, or already ended
		}
		if i := slices.Index(pids, k.firstProcess()); i > 0 {
			pids[0], pids[i] = pids[i], pids[0]
		}
		left := false
		for _, pid := range pids {
			signal := stopSignalFor(pid)
			if signal == 0 {
				continue
			}
			left = left || signal == unix.SIGTERM
			if !told { // later processes may belong to the clean-up
				_ = unix.Kill(pid, signal) // it may just have ended
				if signal == unix.SIGTERM && (k.Streams != nil || k.ServeGuests != nil) {
					if k.leadsTerminalGroup(pid) {
						_ = unix.Kill(pid, unix.SIGHUP) // interactive shells catch SIGTERM, and go on
					}
					_ = unix.Kill(pid, unix.SIGCONT) // it may be suspended
				}
			}
		}
		if !left {
			return
		}
		select {
		case <-ended:
			return
		case <-k.Kill:
			return
		case <-over:
			return
		case <-time.After(exitPollInterval):
		}
	}
}

// firstProcess returns the pid of the container's process 1; 0: it has not started yet.
func (k *instance) firstProcess() int {
	text, _ := os.ReadFile(k.pidFile())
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
		return unix.SIGSTOP // it is the command, and must start nothing while the others clean up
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
func (k *instance) killUntilEnded(ended <-chan struct{}) {
	backoff := retry.Backoff{Min: 10 * time.Millisecond, Max: time.Second}
	for {
		_ = k.callRunc(context.Background(), "kill", k.id, "KILL") // it is tried again
		select {
		case <-ended:
			return
		case <-time.After(backoff.Next()):
		}
	}
}
