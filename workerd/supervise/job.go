//go:build unix

package supervise

import (
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// job is one command, as its supervisor sees it. The command's first process is the one that the supervisor
// has started, or the one named in pidFile. Its exit is the command's result. A guest is a second process that
// the caller starts beside the command. Leftovers are the processes that outlive the first one.
type job struct {
	*supervisor
	command    startOrder
	pid        int                     // of its first process
	pidFile    string                  // the file to which a starter, such as runc, writes the real process's pid
	exits      chan syscall.WaitStatus // gets the first process's status
	stops      chan struct{}           // buffer 1; gets a value when the first process is suspended
	allExited  chan struct{}           // closed when no process is left
	guests     sync.WaitGroup
	hasGotTerm bool        // the supervisor has got SIGTERM
	isKilling  atomic.Bool // set before all processes get SIGKILL
	// wantsTerminal is set when a process is suspended for using the terminal from the background.
	wantsTerminal atomic.Bool

	// cpu and largestResident are the resource usage for the report. They are complete when
	// allExited is closed.
	cpu             time.Duration
	largestResident int64

	mu          sync.Mutex
	firstExited chan struct{}                   // closed before exits gets its status
	guestExits  map[int]chan syscall.WaitStatus // by the pid of each guest's first process
}

// runCommand starts a command, waits for its end, kills what is left, and returns the report.
func (s *supervisor) runCommand(c startOrder, files []int) (rep report) {
	switch {
	// A terminal needs a mount namespace of the command's own too, for a private /dev/pts.
	case !c.View.isZero(), c.mayUseTerminals() && s.mode.HasNamespaces():
		return s.runInView(c, files)
	case c.Probe: // The caller only tests whether the supervisor starts.
		return report{}
	case s.mode.HasNamespaces():
		show, err := hideAll(c.Hide, c.Keep, c.Alias)
		defer func() { rep.Unfit = show() != nil }()
		if err != nil {
			return report{Broken: err.Error()}
		}
	}
	return s.superviseCommand(c, files)
}

// superviseCommand runs a command in the mounts of the calling thread.
func (s *supervisor) superviseCommand(c startOrder, files []int) report {
	// A command with a terminal gets no session of its own. As the session leader, it would send
	// SIGHUP to its own background processes when it exits.
	pid, outputs, err := launchCommand(c, files, s.mode != ProcessGroup && !c.HasTerminal)
	if err != nil {
		closeAll(files)
		return reportStartError(err)
	}
	defer closeAll(outputs)
	j := &job{supervisor: s, command: c, pid: pid, stops: make(chan struct{}, 1), pidFile: c.PIDFile, exits: make(chan syscall.WaitStatus, 1),
		allExited: make(chan struct{}), firstExited: make(chan struct{}), guestExits: map[int]chan syscall.WaitStatus{}}
	supervisorEnd := -1
	if c.HasTerminal {
		defer j.serveSuspensions(files[0])()
		supervisorEnd = files[0]
		files[0] = -1 // serveSuspensions has taken the socket over
	}
	closeAll(files)     // close our copies, so that the output ends with the command
	go j.reapChildren() // ends when no process is left

	status, stopped := j.waitForExit()
	rep := report{Exit: exitOf(status, stopped)}
	rep.IsShutdown = j.isShuttingDown(rep.Exit)
	if c.AwaitsLeftovers && !stopped && !rep.IsShutdown {
		if c.HasTerminal {
			_, _ = unix.Write(supervisorEnd, []byte{firstHasExited}) // fails only if the caller is gone
		}
		rep.Leftovers = j.awaitLeftovers(outputs, &rep.Exit)
	}
	j.killAll()
	j.guests.Wait()
	rep.CPU = j.cpu
	rep.LargestResident = j.largestResident
	return rep
}

func exitOf(status syscall.WaitStatus, stopped bool) Exit {
	if status.Signaled() {
		return Exit{Code: -1, Signal: status.Signal(), Stopped: stopped}
	}
	return Exit{Code: status.ExitStatus(), Stopped: stopped}
}

func closeAll(files []int) {
	for i, fd := range files {
		if fd >= 0 {
			unix.Close(fd)
			files[i] = -1
		}
	}
}

// waitForExit returns when the first process has ended. If the command was stopped with a grace
// period, it also waits until all other processes have ended or the period is over, since
// they may still be cleaning up. If the caller dies, there is no grace period.
func (j *job) waitForExit() (status syscall.WaitStatus, stopped bool) {
	var stop *stopping                    // nil until a stop with a grace period begins
	var graceOver, ticks <-chan time.Time // graceOver is nil unless a grace period is running
	var none <-chan struct{}              // j.allExited, once the first process has ended
	orders := j.orders
	exits := j.exits
	for {
		select {
		case status = <-exits:
			if graceOver == nil {
				return status, stopped
			}
			if stop.pending == 0 {
				j.terminateOrphans()
			}
			stop.checkProgress()
			exits = nil
			none = j.allExited
		case <-none:
			return status, stopped
		case <-ticks:
			stop.checkProgress()
			continue
		case o, alive := <-orders: // alive is false if the caller is gone
			if o.Guest != nil {
				j.startGuest(o)
				continue
			}
			stopped = true
			hasGrace := alive && o.Stop != nil && o.Stop.Grace > 0
			if hasGrace && stop != nil {
				stop.endPendingSignal()
				continue
			}
			if hasGrace {
				stop = j.beginStop(o.Stop)
				graceOver = time.After(o.Stop.Grace)
				ticks = time.Tick(stopPollInterval)
				continue
			}
			if !alive {
				orders = nil
			}
			graceOver = nil
		case <-j.term: // The supervisor itself has got SIGTERM.
			j.hasGotTerm = true
			stopped = true
			graceOver = nil
		case <-graceOver:
			graceOver = nil
		}
		if graceOver == nil {
			// The command is stopped and has no grace period left, so all its processes must be killed.
			if none != nil {
				return status, stopped // our caller kills the remaining processes
			}
			j.signalAll()
		}
	}
}

func (j *job) hasFirstExited() bool {
	select {
	case <-j.firstExited:
		return true
	default:
		return false
	}
}

// unknownStatus is the status if Command.PIDFile names no process of this command: exit code 127.
const unknownStatus syscall.WaitStatus = 127 << 8

// readPIDFile reads the pid from Command.PIDFile; 0 if there is none.
func readPIDFile(file string) int {
	text, _ := os.ReadFile(file)
	pid, _ := strconv.Atoi(strings.TrimSpace(string(text)))
	return pid
}

// reapChildren collects every child that ends: the first process and adopted orphans. A process
// without a parent becomes our child before its parent can be reaped, so when we have no
// children, no process is left.
func (j *job) reapChildren() {
	defer close(j.allExited)
	if j.mode == ProcessGroup { // In this mode orphans go to init, not to us, so wait for the session too.
		defer awaitEmptySession(os.Getpid())
	}
	first := j.pid
	ended := map[int]syscall.WaitStatus{}
	for {
		var status syscall.WaitStatus
		var used syscall.Rusage // includes the usage of children that this child has waited for
		pid, err := syscall.Wait4(-1, &status, syscall.WUNTRACED, &used)
		switch {
		case err == syscall.EINTR:
			continue
		case err != nil: // ECHILD: no children are left.
			j.reportExit(unknownStatus)
			return
		case !status.Exited() && !status.Signaled(): // The child is only suspended.
			if signal := status.StopSignal(); signal == unix.SIGTTOU || signal == unix.SIGTTIN {
				j.wantsTerminal.Store(true)
			}
			if pid == first && len(j.stops) == 0 {
				j.stops <- struct{}{}
			}
			continue
		}
		j.cpu += time.Duration(used.Utime.Nano() + used.Stime.Nano())
		j.largestResident = max(j.largestResident, int64(used.Maxrss)<<10)
		if j.pidFile != "" {
			ended[pid] = status // remember it: the process in the pid file may end before the one that started it
		}
		if pid == first && j.pidFile != "" && status == 0 {
			// The starter has succeeded. From now on, the process that it has started counts as the first.
			first = readPIDFile(j.pidFile)
			j.pidFile = ""
			if _, over := ended[first]; !over {
				continue
			}
			pid = first
			status = ended[first]
		}
		if pid == first {
			j.reportExit(status)
		} else {
			j.reportGuestExit(pid, status)
		}
	}
}

// reportExit passes on the status of the first process, once.
func (j *job) reportExit(status syscall.WaitStatus) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if !j.hasFirstExited() {
		close(j.firstExited)
		j.exits <- status
	}
}

// reportGuestExit passes on the status of a process if it is the first of a guest.
func (j *job) reportGuestExit(pid int, status syscall.WaitStatus) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if exits, isGuest := j.guestExits[pid]; isGuest {
		delete(j.guestExits, pid)
		exits <- status
	}
}
