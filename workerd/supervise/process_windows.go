package supervise

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/windows"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/workerd/internal/process/proclist"
)

// process is a job object for one command. Only the worker's process has a handle to it, so the
// kernel kills everything in it when the worker dies.
type process struct {
	job     windows.Handle
	gone    func()
	tainted atomic.Bool // always true: job objects are cheap, so they are never reused
	expiry  *time.Timer

	starting sync.Mutex  // held while a process is started
	hasEnded atomic.Bool // the command's first process has ended; no guest may start afterwards
}

// killedCode is the exit code of killed processes, the one that a shell of Unix reports.
const killedCode = 137

// spawnSupervisor makes a job object, and calls gone once when it is closed or could not be made.
func spawnSupervisor(_ Mode, gone func()) (*process, error) {
	job, err := windows.CreateJobObject(nil, nil)
	if err != nil {
		gone()
		return nil, fmt.Errorf("make job object: %w", err)
	}
	p := &process{job: job, gone: gone}
	p.tainted.Store(true)
	var limits windows.JOBOBJECT_EXTENDED_LIMIT_INFORMATION
	// The second flag keeps a crashed program from waiting for somebody to close a window.
	limits.BasicLimitInformation.LimitFlags = windows.JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE | windows.JOB_OBJECT_LIMIT_DIE_ON_UNHANDLED_EXCEPTION
	if ok, _, err := limitJob.Call(uintptr(job), windows.JobObjectExtendedLimitInformation,
		uintptr(unsafe.Pointer(&limits)), unsafe.Sizeof(limits)); ok == 0 {
		p.shutDown()
		return nil, fmt.Errorf("make job object: %w", err)
	}
	return p, nil
}

func (p *process) isAlive() bool { return false }

func (p *process) shutDown() {
	_ = windows.CloseHandle(p.job) // closing a valid handle does not fail
	p.gone()
}

// stopCommand kills all processes. There is no grace period: Windows cannot ask a program without a
// window or a console of ours to end.
func (p *process) stopCommand(time.Duration) {
	_ = windows.TerminateJobObject(p.job, killedCode) // killAll tries again
}

// runCommand runs one command from start to end.
func (p *process) runCommand(ctx context.Context, c Command, out io.Writer) (Exit, error) {
	if c.Result != nil || c.User != nil || c.Group != "" || !c.View.isZero() {
		return Exit{}, errors.New("file descriptor 3, job users, cgroups and namespaces do not exist on Windows")
	}
	if c.probe {
		return Exit{}, nil
	}
	streams, err := startRelay(c.Streams, out, func() { p.stopCommand(0) })
	if err != nil {
		return Exit{}, err
	}
	cmd, err := p.startCommand(c, streams)
	if err != nil {
		return Exit{}, errors.Join(err, streams.finishCopying())
	}
	defer c.serveGuests(func(ctx context.Context, g Guest) (Exit, error) { return p.runGuest(ctx, g, c.Dir) })()
	exit, err := awaitProcess(ctx, cmd, func() {
		if c.BeforeStop != nil {
			c.BeforeStop(func() []proclist.Process { return proclist.ListJobObject(p.job) })
		}
		p.stopCommand(0)
	})
	p.starting.Lock()
	p.hasEnded.Store(true)
	p.starting.Unlock()
	return exit, errors.Join(err, p.killAll(), streams.finishCopying())
}

// runGuest runs a second process in the job object. What that process starts ends only with the command.
func (p *process) runGuest(ctx context.Context, g Guest, dir string) (Exit, error) {
	ctx, kill := context.WithCancel(ctx)
	defer kill()
	streams, err := startRelay(g.Streams, io.Discard, kill)
	if err != nil {
		return Exit{}, err
	}
	cmd, err := p.startCommand(Command{Argv: g.Argv, Env: g.Env, Dir: dir}, streams)
	if err != nil {
		return Exit{}, errors.Join(err, streams.finishCopying())
	}
	exit, err := awaitProcess(ctx, cmd, func() { _ = cmd.Process.Kill() }) // the process may just have ended
	if exit.Code == killedCode && p.hasEnded.Load() {
		err = ErrCommandEnded
	}
	return exit, errors.Join(err, streams.finishCopying())
}

// awaitProcess waits for a process to end, and calls kill when ctx ends first.
func awaitProcess(ctx context.Context, cmd *exec.Cmd, kill func()) (Exit, error) {
	killed := make(chan struct{})
	keep := context.AfterFunc(ctx, func() { defer close(killed); kill() })
	err := cmd.Wait()
	exit := Exit{Stopped: !keep()}
	if exit.Stopped {
		<-killed
	}
	if cmd.ProcessState == nil {
		return Exit{}, err
	}
	exit.Code = cmd.ProcessState.ExitCode()
	return exit, nil
}

// Package windows lacks NtResumeProcess. Its wrappers of the other two functions take a pointer as
// a uintptr, which becomes invalid if the goroutine's stack moves.
var (
	resumeProcess = windows.NewLazySystemDLL("ntdll.dll").NewProc("NtResumeProcess")
	limitJob      = windows.NewLazySystemDLL("kernel32.dll").NewProc("SetInformationJobObject")
	queryJob      = windows.NewLazySystemDLL("kernel32.dll").NewProc("QueryInformationJobObject")
)

// startCommand starts the command suspended, so that it is in the job object before it can start others.
func (p *process) startCommand(c Command, streams *relay) (*exec.Cmd, error) {
	defer streams.closeFarEnds()
	p.starting.Lock()
	defer p.starting.Unlock()
	if p.hasEnded.Load() {
		return nil, ErrCommandEnded
	}
	if info, err := os.Stat(c.Dir); err != nil || !info.IsDir() {
		return nil, fmt.Errorf("working directory %s: %w", c.Dir, cmp.Or(err, errors.New("not a directory")))
	}
	program, line, err := c.buildCommandLine()
	if err != nil {
		return nil, err
	}
	// With a console of its own, the command does not get the Ctrl-C that drains the worker.
	cmd := &exec.Cmd{Path: program, Args: c.Argv, Env: append([]string{}, c.Env...), Dir: c.Dir,
		Stdout: streams.stdout, Stderr: cmp.Or(streams.stderr, streams.stdout),
		SysProcAttr: &syscall.SysProcAttr{CmdLine: line, CreationFlags: windows.CREATE_SUSPENDED | windows.CREATE_NO_WINDOW}}
	if stdin := cmp.Or(streams.stdin, c.Stdin); stdin != nil {
		cmd.Stdin = stdin
	}
	if err := cmd.Start(); err != nil {
		return nil, c.classifyStartError(err)
	}
	handleErr := cmd.Process.WithHandle(func(handle uintptr) {
		if err = windows.AssignProcessToJobObject(p.job, windows.Handle(handle)); err != nil {
			return
		}
		if status, _, _ := resumeProcess.Call(handle); status != 0 {
			err = windows.NTStatus(status)
		}
	})
	if err = errors.Join(err, handleErr); err != nil {
		_ = cmd.Process.Kill() // the process is still suspended and has not run
		_ = cmd.Wait()
		return nil, fmt.Errorf("put the program into its job object: %w", err)
	}
	return cmd, nil
}

// jobAccounting is JOBOBJECT_BASIC_ACCOUNTING_INFORMATION.
type jobAccounting struct {
	_               [4]int64
	_, _            uint32
	activeProcesses uint32
	_               uint32
}

// killAll returns when no process is left, and their files can be removed.
func (p *process) killAll() error {
	backoff := retry.Backoff{Min: time.Millisecond, Max: 20 * time.Millisecond}
	for {
		var now jobAccounting
		if ok, _, err := queryJob.Call(uintptr(p.job), windows.JobObjectBasicAccountingInformation,
			uintptr(unsafe.Pointer(&now)), unsafe.Sizeof(now), 0); ok == 0 {
			return fmt.Errorf("count the processes of the job object: %w", err)
		}
		if now.activeProcesses == 0 {
			return nil
		}
		p.stopCommand(0)
		time.Sleep(backoff.Next())
	}
}

// limitReads makes reads of a dead command's output end. A process outside it may keep the pipe open, and
// pipes have no deadlines here: a read that still waits is cancelled.
func limitReads(pipe *os.File, copied <-chan struct{}) {
	raw, err := pipe.SyscallConn()
	for err == nil {
		select {
		case <-copied:
			return
		case <-time.After(drainTimeout):
			// fails if no read is waiting, which is fine
			err = raw.Control(func(handle uintptr) { _ = windows.CancelIoEx(windows.Handle(handle), nil) })
		}
	}
}

// CheckTerminals says why commands cannot have a terminal on this machine.
func CheckTerminals() error { return errors.New("workers on Windows have only pipes") }

func (*relay) awaitTerminal(*Streams, io.Writer) error { return CheckTerminals() }
