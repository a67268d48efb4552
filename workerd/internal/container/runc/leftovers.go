//go:build linux

package runc

import (
	"io"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/workerd/internal/process/proclist"
	"github.com/weirbuild/weir/workerd/supervise"
)

// awaitsLeftovers reports whether process 1 waits for processes that outlive the command. In gVisor
// it does not, because it has no way to report them.
func (inst *instance) awaitsLeftovers() bool {
	return inst.Streams != nil && inst.Streams.Notice != nil && !inst.gvisor
}

// awaitLeftovers is called when process 1 has begun to wait for leftovers, the processes that
// outlive the command. After their grace period or Ctrl-C, it kills them and returns their names.
// Process 1 is spared, because it has the command's exit code.
func (inst *instance) awaitLeftovers(ended <-chan struct{}) (names []string, isInterrupted bool) {
	close(inst.hasLeftovers)
	graceOver, stop := supervise.StartLeftoverGrace(func() bool { return inst.writing.Load() > 0 })
	defer stop()
	select {
	case <-ended:
		return nil, false
	case <-inst.interrupts:
		isInterrupted = true
	case <-graceOver:
	}
	for {
		first := inst.firstProcess()
		pids, _ := inst.groups.Processes(inst.group) // on error, the container has ended
		pids = slices.DeleteFunc(pids, func(pid int) bool { return pid == first || first == 0 })
		if names == nil {
			names = proclist.ListNames(pids)
		}
		inst.isStopping.Store(true)
		for _, pid := range pids {
			_ = unix.Kill(pid, unix.SIGKILL) // the process may just have ended
		}
		select {
		case <-ended:
			return names, isInterrupted
		case <-time.After(exitPollInterval):
		}
	}
}

// interruptLeftovers ends the wait for processes that outlive the command. It returns false if that
// wait has not begun.
func (inst *instance) interruptLeftovers() bool {
	select {
	case <-inst.hasLeftovers:
	default:
		return false
	}
	syncs.Wake(inst.interrupts)
	return true
}

// countedWriter counts the writes that have not returned.
type countedWriter struct {
	io.Writer
	writing *atomic.Int32
}

func (w countedWriter) Write(p []byte) (int, error) {
	w.writing.Add(1)
	defer w.writing.Add(-1)
	return w.Writer.Write(p)
}
