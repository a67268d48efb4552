//go:build linux

package runc

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/internal/container/runc/pidone"
)

// watchStart closes started and calls OnStart when the command's program runs, unless stop is called first.
func (inst *instance) watchStart(ctx context.Context) (stop func()) {
	if inst.OnStart == nil && inst.Streams == nil && inst.ServeGuests == nil {
		return func() {}
	}
	// Keep watching after ctx ends, because a command that is being stopped still gets input.
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var watching sync.WaitGroup
	watching.Go(func() {
		backoff := retry.Backoff{Min: 5 * time.Millisecond, Max: 50 * time.Millisecond}
		for !inst.isProgramRunning(ctx) {
			if retry.Sleep(ctx, backoff.Next()) != nil {
				return
			}
		}
		close(inst.started)
		if inst.OnStart == nil {
			return
		}
		inst.OnStart(func() []int {
			pids, _ := inst.groups.Processes(inst.group) // on error, the container has ended
			return pids
		})
	})
	return func() { cancel(); watching.Wait() }
}

// isProgramRunning reports whether the kernel has accepted the command's program.
func (inst *instance) isProgramRunning(ctx context.Context) bool {
	if inst.gvisor {
		// gVisor can only list processes. Ask twice, because a process whose exec fails does not
		// last for two calls.
		wasListed := inst.hasCommandInGVisor(ctx)
		return wasListed && inst.hasCommandInGVisor(ctx)
	}
	first := inst.firstProcess()
	if first == 0 {
		return false
	}
	pids, _ := inst.groups.Processes(inst.group) // on error, the container has ended
	return slices.ContainsFunc(pids, func(pid int) bool { return (pid != first || !pidone.Available()) && hasExecuted(pid) })
}

// hasExecuted reports whether a process has run a program since it was forked.
func hasExecuted(pid int) bool {
	const forkNoExec = 0x40 // PF_FORKNOEXEC
	flags, exists := readProcessFlags(pid)
	return exists && flags&forkNoExec == 0
}

// readProcessFlags returns the kernel's flags of a process.
func readProcessFlags(pid int) (flags uint64, exists bool) {
	const flagsField = 6
	fields := readStatFields(pid)
	if len(fields) <= flagsField {
		return 0, false
	}
	flags, err := strconv.ParseUint(fields[flagsField], 10, 64)
	return flags, err == nil
}

// readStatFields returns the fields of /proc/PID/stat that follow the name; none if the process has ended.
func readStatFields(pid int) []string {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	return strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
}

// hasCommandInGVisor reports whether gVisor lists a process for the command.
func (inst *instance) hasCommandInGVisor(ctx context.Context) bool {
	var out bytes.Buffer
	c := exec.Command(inst.cfg.Program, inst.runcArguments("ps", "--format=json", inst.id)...)
	c.Env = runcEnv
	c.Stdout = &out
	var pids []json.RawMessage
	if outage.RunWithin(ctx, outage.AnswerTimeout, c) != nil || json.Unmarshal(out.Bytes(), &pids) != nil {
		return false
	}
	return len(pids) > 1 || (len(pids) == 1 && !pidone.Available())
}
