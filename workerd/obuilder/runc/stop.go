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

	"github.com/weirbuild/weir/workerd/obuilder/pidone"
)

// stop ends the container, after a grace period if the cause allows one.
func (k *container) stop(cause error, ended <-chan struct{}) {
	if k.Grace != nil {
		if grace := k.Grace(cause); grace > 0 {
			k.terminate(grace, ended)
		}
	}
	k.kill(ended)
}

// lookEvery is how often a container that got SIGTERM is checked.
const lookEvery = 50 * time.Millisecond

// terminate sends SIGTERM to all processes, and waits until none is left or the grace period is
// over. It does not wait for processes that ignore the signal.
//
// Process 1 is first told to stay. Otherwise it would end with the shell of "deploy; next", and
// the kernel would kill deploy while that cleans up.
func (k *container) terminate(grace time.Duration, ended <-chan struct{}) {
	over := time.After(grace)
	for told := false; ; told = true {
		pids, err := k.groups.Processes(k.group)
		if err != nil {
			return // not started yet, or over
		}
		if i := slices.Index(pids, k.firstProcess()); i > 0 {
			pids[0], pids[i] = pids[i], pids[0]
		}
		left := false
		for _, pid := range pids {
			signal := answerTo(pid)
			if signal == 0 {
				continue
			}
			left = left || signal == unix.SIGTERM
			if !told { // later processes may belong to the clean-up
				_ = unix.Kill(pid, signal) // it may just have ended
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
		case <-time.After(lookEvery):
		}
	}
}

// firstProcess returns the pid of the container's process 1; 0: it has not started yet.
func (k *container) firstProcess() int {
	text, _ := os.ReadFile(k.pidFile())
	pid, _ := strconv.Atoi(string(text))
	return pid
}

// answerTo returns the signal with which a process is told to end; 0: none.
func answerTo(pid int) unix.Signal {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	status := string(text)
	first := strings.HasSuffix(field(status, "NSpid:"), "\t1")
	switch {
	case err != nil, strings.HasPrefix(field(status, "State:"), "Z"), !first && has(status, "SigIgn:", unix.SIGTERM):
		return 0
	case first && !has(status, "SigCgt:", unix.SIGTERM):
		if pidone.Available() {
			return pidone.Linger
		}
		return unix.SIGSTOP // it is the command, and must start nothing while the others clean up
	}
	return unix.SIGTERM
}

// has reports whether a signal is in a set of a process's status.
func has(status, set string, s unix.Signal) bool {
	mask, err := strconv.ParseUint(field(status, set), 16, 64)
	return err == nil && mask&(1<<(uint(s)-1)) != 0
}

// field returns the value of a line of a process's status.
func field(status, name string) string {
	for line := range strings.Lines(status) {
		if value, ok := strings.CutPrefix(line, name); ok {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

// kill kills the container repeatedly until it has ended, because it may not have started yet.
func (k *container) kill(ended <-chan struct{}) {
	pause := 10 * time.Millisecond
	for {
		_ = k.call(context.Background(), "kill", k.id, "KILL") // it is tried again
		select {
		case <-ended:
			return
		case <-time.After(pause):
			pause = min(2*pause, time.Second)
		}
	}
}
