//go:build linux

package local

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"time"
)

// stopTimeout is how long to wait for a process after SIGTERM, and drainTimeout how long to wait
// before sending a worker a second SIGTERM.
const (
	stopTimeout  = 20 * time.Second
	drainTimeout = 2 * time.Second
)

// Process is one weir process with its own log file.
type Process struct {
	Name string
	Log  string // path of its log
	cmd  *exec.Cmd
	done chan struct{} // closed once the process has ended and been reaped
}

// startProcess starts the binary and appends its output to a log file. unshare has the flags of its new namespaces.
// env has variables that replace those of this process.
func startProcess(name, log, binary string, unshare uintptr, env []string, args ...string) (*Process, error) {
	out, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, fmt.Errorf("start %s: %w", name, err)
	}
	cmd := exec.Command(binary, args...)
	cmd.Env = append(os.Environ(), env...)
	cmd.Stdout, cmd.Stderr = out, out
	// Use a separate process group, so that Ctrl-C does not end all processes at the same time.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL, Unshareflags: unshare}
	p := &Process{Name: name, Log: log, cmd: cmd, done: make(chan struct{})}
	started := make(chan error)
	go p.startAndWait(out, started) // ends with the process
	if err := <-started; err != nil {
		return nil, fmt.Errorf("start %s: %w", name, err)
	}
	return p, nil
}

// startAndWait starts the process and waits for it on the same thread, because Pdeathsig kills the
// process when the thread that started it ends.
func (p *Process) startAndWait(out *os.File, started chan<- error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	defer out.Close()
	err := p.cmd.Start()
	started <- err
	if err != nil {
		return
	}
	_ = p.cmd.Wait() // ProcessState has the result
	close(p.done)
}

// Pid is the process id.
func (p *Process) Pid() int { return p.cmd.Process.Pid }

// Done is closed when the process has ended.
func (p *Process) Done() <-chan struct{} { return p.done }

// CheckStarted returns an error with the process's log if the process has already ended.
func (p *Process) CheckStarted() error {
	select {
	case <-p.done:
		output, _ := os.ReadFile(p.Log)
		return fmt.Errorf("%s exited during startup: %s", p.Name, output)
	default:
		return nil
	}
}

// ExitCode is the exit code of an ended process, or -1 if a signal ended it.
func (p *Process) ExitCode() int {
	<-p.done
	return p.cmd.ProcessState.ExitCode()
}

// Signal sends a signal to the process, but not to its children.
func (p *Process) Signal(s syscall.Signal) error { return p.cmd.Process.Signal(s) }

// Kill ends the process with SIGKILL and waits for it.
func (p *Process) Kill() {
	_ = p.Signal(syscall.SIGKILL)
	<-p.done
}

// Stop sends SIGTERM, waits, and kills the process if it does not end in time.
func (p *Process) Stop() error {
	if err := p.Signal(syscall.SIGTERM); errors.Is(err, os.ErrProcessDone) {
		return nil
	}
	select {
	case <-p.done:
		return nil
	case <-time.After(stopTimeout):
		p.Kill()
		return fmt.Errorf("stop %s: it did not end within %v of SIGTERM and was killed; its log is %s", p.Name, stopTimeout, p.Log)
	}
}

// stopWorker stops a worker without waiting for its builds: a second SIGTERM kills them.
func (p *Process) stopWorker() error {
	_ = p.Signal(syscall.SIGTERM) // fails if the process has already ended
	select {
	case <-p.done:
		return nil
	case <-time.After(drainTimeout):
		return p.Stop()
	}
}

// StartProgram starts another program that belongs to the cluster, such as a gateway. Close stops it with the workers.
func (c *Cluster) StartProgram(name string, argv ...string) (*Process, error) {
	dir := filepath.Join(c.Dir, name)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("start %s: %w", name, err)
	}
	p, err := startProcess(name, filepath.Join(dir, "log"), argv[0], 0, nil, argv[1:]...)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.workers = append(c.workers, p)
	return p, nil
}
