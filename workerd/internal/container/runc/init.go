//go:build linux

package runc

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/container/runc/pidone"
	"github.com/weirbuild/weir/workerd/supervise"
)

// initPath is the path of process 1's program. /dev is not part of the tree, so no result has a trace of
// it.
const initPath = "/dev/init"

// processArgs returns the arguments of process 1.
func (inst *instance) processArgs() []string {
	if !pidone.Available() {
		return inst.Argv
	}
	return append([]string{initPath}, inst.Argv...)
}

// searchPath returns the command's PATH.
func (inst *instance) searchPath() string {
	for _, v := range slices.Backward(inst.Env) {
		if value, ok := strings.CutPrefix(v, "PATH="); ok {
			return value
		}
	}
	return "/bin:/usr/bin"
}

// programPaths returns the files that the command's name may resolve to.
func (inst *instance) programPaths() (paths []string) {
	if strings.Contains(inst.Argv[0], "/") {
		return inst.Argv[:1]
	}
	for dir := range strings.SplitSeq(inst.searchPath(), ":") {
		dir = cmp.Or(dir, ".")
		paths = append(paths, dir+"/"+inst.Argv[0])
	}
	return paths
}

// startAndWait runs the container. If process 1 cannot start the command, it returns an *execError.
func (inst *instance) startAndWait(ctx context.Context, out io.Writer) (supervise.Exit, error) {
	if inst.gvisor {
		return inst.runInGVisor(ctx, out)
	}
	// With --detach, runc gives the command its own output, instead of copying from two pipes.
	args := []string{"--log", inst.logFile(), "--log-format", "json", "run", "--bundle", inst.bundle, "--detach", "--pid-file", inst.pidFile()}
	if !pidone.Available() {
		return inst.superviseRunc(ctx, out, supervise.Command{PIDFile: inst.pidFile()}, args...)
	}
	read, write, err := supervise.OutputPipe()
	if err != nil {
		return supervise.Exit{}, err
	}
	defer read.Close()
	var report []byte
	var leftovers []string
	var isInterrupted bool
	var reading sync.WaitGroup
	ended := make(chan struct{})
	reading.Go(func() {
		var hasLeftovers bool
		report, hasLeftovers = inst.readReport(read)
		if hasLeftovers {
			leftovers, isInterrupted = inst.awaitLeftovers(ended)
		}
	})
	status, err := inst.superviseRunc(ctx, out,
		supervise.Command{PIDFile: inst.pidFile(), Result: write}, append(args, "--preserve-fds", "1")...)
	close(ended)
	err = errors.Join(err, write.Close())
	// Do not wait long for EOF: the job may have passed the pipe to a process outside the
	// container.
	_ = read.SetReadDeadline(time.Now().Add(time.Second))
	reading.Wait()
	if isInterrupted {
		inst.Streams.Notice(supervise.InterruptNotice)
		return supervise.Exit{Code: -1, Signal: syscall.SIGINT}, err
	}
	inst.Streams.ReportLeftovers(leftovers)
	if err != nil || status.Code != 127 {
		return status, err
	}
	if file, errno := pidone.ReadFailure(inst.programPaths(), report); errno != 0 {
		return status, &execError{file, errno}
	}
	return status, err
}

// readReport reads what process 1 reports, until it has ended or waits for leftovers. failures has a byte for each path
// that it could not run.
func (inst *instance) readReport(pipe io.Reader) (failures []byte, hasLeftovers bool) {
	for from, paths := bufio.NewReader(pipe), len(inst.programPaths()); len(failures) <= paths; {
		switch b, err := from.ReadByte(); {
		case err != nil:
			return failures, false
		case b == pidone.HasLeftovers:
			return nil, true
		case b != pidone.HasStopped:
			failures = append(failures, b)
		case len(inst.suspensions) == 0:
			inst.suspensions <- inst.resumeCommand
		}
	}
	return failures, false
}

func (inst *instance) logFile() string { return filepath.Join(inst.bundle, "runc.log") }

// execError is the kernel's reason for not running a file.
type execError struct {
	file  string // empty if none of the candidate files exists, or their interpreters do not
	errno syscall.Errno
}

func (e *execError) Error() string { return fmt.Sprintf("exec %s: %v", e.file, e.errno) }

// explainExec names the cause of an execError, with the exit code that a shell would use.
func (inst *instance) explainExec(e *execError) *jobfault.Failure {
	f := &jobfault.Failure{ExitCode: 126, NotStarted: true}
	why := fmt.Sprintf("%s: %v", e.file, e.errno)
	switch e.errno {
	case syscall.ENOENT:
		f.ExitCode = 127
		why = inst.explainMissing()
	case syscall.EACCES:
		why = e.file + " is not executable: permission denied"
	case syscall.EPERM:
		why += ": it has a file capability that this container does not have; those for networks require a network of its own"
	case syscall.ENOEXEC:
		why = e.file + " is not a program for this machine (exec format error)"
		if processor := processorOf(inst.readHead(e.file)); processor != "" {
			why += ", but for the processor " + processor
		}
	}
	f.Text = "the program cannot be started: " + why
	return f
}

// explainMissing distinguishes a missing program from a missing interpreter, which give the same error.
func (inst *instance) explainMissing() string {
	for _, file := range inst.programPaths() {
		head := inst.readHead(file)
		if head == nil {
			continue
		}
		if interpreter := interpreterOf(head); interpreter != "" {
			return fmt.Sprintf("%s needs the interpreter %q, which the image does not have", file, interpreter)
		}
		return file + " needs a dynamic loader that the image does not have: it was built for another C library or processor"
	}
	if name := inst.Argv[0]; path.IsAbs(name) {
		return name + " does not exist in the image"
	} else if strings.Contains(name, "/") {
		return fmt.Sprintf("%s does not exist in %s", name, inst.Dir)
	}
	return fmt.Sprintf("command not found: the image has no %q in its PATH (%s)", inst.Argv[0], inst.searchPath())
}
