package supervise

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/windows"

	"github.com/weirbuild/weir/internal/retry"
)

// process is a job object for one command. Only this process has a handle to it, so the kernel kills
// what is in it when this process dies.
type process struct {
	job     windows.Handle
	gone    func()
	tainted atomic.Bool // always true: job objects are cheap
	expiry  *time.Timer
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
	if ok, _, err := limitJob.Call(uintptr(job), windows.JobObjectExtendedLimitInformation, uintptr(unsafe.Pointer(&limits)), unsafe.Sizeof(limits)); ok == 0 {
		p.shutDown()
		return nil, fmt.Errorf("make job object: %w", err)
	}
	return p, nil
}

func (p *process) isAlive() bool { return false }

func (p *process) shutDown() {
	_ = windows.CloseHandle(p.job) // it is open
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
	read, write, err := OutputPipe()
	if err != nil {
		return Exit{}, fmt.Errorf("make output pipe: %w", err)
	}
	defer read.Close()
	cmd, err := p.startCommand(c, write)
	write.Close()
	if err != nil {
		return Exit{}, err
	}
	copied := make(chan error, 1)
	go func() { copied <- p.copyOutput(read, out) }()
	stopped := make(chan struct{})
	keep := context.AfterFunc(ctx, func() { defer close(stopped); p.stopCommand(0) })
	err = cmd.Wait()
	exit := Exit{Stopped: !keep()}
	if exit.Stopped {
		<-stopped
	}
	killErr := p.killAll()
	if err := awaitOutput(read, copied); err != nil {
		return Exit{}, fmt.Errorf("copy output: %w", err)
	}
	if cmd.ProcessState == nil {
		return Exit{}, err
	}
	exit.Code = cmd.ProcessState.ExitCode()
	return exit, killErr
}

// Package windows lacks the first function, and passes the others a pointer as a number, which does not
// follow a moving stack.
var (
	resumeProcess = windows.NewLazySystemDLL("ntdll.dll").NewProc("NtResumeProcess")
	limitJob      = windows.NewLazySystemDLL("kernel32.dll").NewProc("SetInformationJobObject")
	queryJob      = windows.NewLazySystemDLL("kernel32.dll").NewProc("QueryInformationJobObject")
)

// startCommand starts the command suspended, so that it is in the job object before it can start others.
func (p *process) startCommand(c Command, out *os.File) (*exec.Cmd, error) {
	if info, err := os.Stat(c.Dir); err != nil || !info.IsDir() {
		return nil, fmt.Errorf("working directory %s: %w", c.Dir, cmp.Or(err, errors.New("not a directory")))
	}
	program, line, err := c.buildCommandLine()
	if err != nil {
		return nil, err
	}
	// With a console of its own, the command does not get the Ctrl-C that drains the worker.
	cmd := &exec.Cmd{Path: program, Args: c.Argv, Env: append([]string{}, c.Env...), Dir: c.Dir, Stdout: out, Stderr: out,
		SysProcAttr: &syscall.SysProcAttr{CmdLine: line, CreationFlags: windows.CREATE_SUSPENDED | windows.CREATE_NO_WINDOW}}
	if c.Stdin != nil {
		cmd.Stdin = c.Stdin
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
		_ = cmd.Process.Kill() // it has not run yet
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
		if ok, _, err := queryJob.Call(uintptr(p.job), windows.JobObjectBasicAccountingInformation, uintptr(unsafe.Pointer(&now)), unsafe.Sizeof(now), 0); ok == 0 {
			return fmt.Errorf("count the processes of the job object: %w", err)
		}
		if now.activeProcesses == 0 {
			return nil
		}
		p.stopCommand(0)
		time.Sleep(backoff.Next())
	}
}

// awaitOutput waits for the output of a dead command. A process outside it may keep the pipe open, and
// pipes have no deadlines here: a read that still waits is cancelled.
func awaitOutput(pipe *os.File, copied <-chan error) error {
	raw, err := pipe.SyscallConn()
	if err != nil {
		return <-copied
	}
	for {
		select {
		case err := <-copied:
			return err
		case <-time.After(drainTimeout):
			_ = raw.Control(func(handle uintptr) { _ = windows.CancelIoEx(windows.Handle(handle), nil) }) // no read may be waiting
		}
	}
}
