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
func (k *instance) processArgs() []string {
	if !pidone.Available() {
		return k.Argv
	}
	return append([]string{initPath}, k.Argv...)
}

// searchPath returns the command's PATH.
func (k *instance) searchPath() string {
	for _, v := range slices.Backward(k.Env) {
		if value, ok := strings.CutPrefix(v, "PATH="); ok {
			return value
		}
	}
	return "/bin:/usr/bin"
}

// programPaths returns the files that the command's name may resolve to.
func (k *instance) programPaths() (paths []string) {
	if strings.Contains(k.Argv[0], "/") {
		return k.Argv[:1]
	}
	for dir := range strings.SplitSeq(k.searchPath(), ":") {
		dir = cmp.Or(dir, ".")
		paths = append(paths, dir+"/"+k.Argv[0])
	}
	return paths
}

// startAndWait runs the container. If process 1 cannot start the command, it returns an *execError.
func (k *instance) startAndWait(ctx context.Context, out io.Writer) (supervise.Exit, error) {
	if k.gvisor {
		return k.runInGVisor(ctx, out)
	}
	// With --detach, runc gives the command its own output, instead of copying from two pipes.
	args := []string{"--log", k.logFile(), "--log-format", "json", "run", "--bundle", k.bundle, "--detach", "--pid-file", k.pidFile()}
	if !pidone.Available() {
		return k.superviseRunc(ctx, out, supervise.Command{PIDFile: k.pidFile()}, args...)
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
		report, hasLeftovers = k.readReport(read)
		if hasLeftovers {
			leftovers, isInterrupted = k.awaitLeftovers(ended)
		}
	})
	status, err := k.superviseRunc(ctx, out, supervise.Command{PIDFile: k.pidFile(), Result: write}, append(args, "--preserve-fds", "1")...)
	close(ended)
	err = errors.Join(err, write.Close())
	// Do not wait long for EOF: the job may have passed the pipe to a process outside the
	// container.
	_ = read.SetReadDeadline(time.Now().Add(time.Second))
	reading.Wait()
	if isInterrupted {
		k.Streams.Notice(supervise.InterruptNotice)
		return supervise.Exit{Code: -1, Signal: syscall.SIGINT}, err
	}
	k.Streams.ReportLeftovers(leftovers)
	if err != nil || status.Code != 127 {
		return status, err
	}
	if file, errno := pidone.ReadFailure(k.programPaths(), report); errno != 0 {
		return status, &execError{file, errno}
	}
	return status, err
}

// readReport reads what process 1 reports, until it has ended or waits for leftovers. failures has a byte for each path
// that it could not run.
func (k *instance) readReport(pipe io.Reader) (failures []byte, hasLeftovers bool) {
	for from, paths := bufio.NewReader(pipe), len(k.programPaths()); len(failures) <= paths; {
		switch b, err := from.ReadByte(); {
		case err != nil:
			return failures, false
		case b == pidone.HasLeftovers:
			return nil, true
		case b != pidone.HasStopped:
			failures = append(failures, b)
		case len(k.suspensions) == 0:
			k.suspensions <- k.resumeCommand
		}
	}
	return failures, false
}

func (k *instance) logFile() string { return filepath.Join(k.bundle, "runc.log") }

// execError is the kernel's reason for not running a file.
type execError struct {
	file  string // empty if none of the candidate files exists, or their interpreters do not
	errno syscall.Errno
}

func (e *execError) Error() string { return fmt.Sprintf("exec %s: %v", e.file, e.errno) }

// explainExec names the cause of an execError, with the exit code that a shell would use.
func (k *instance) explainExec(e *execError) *jobfault.Failure {
	f := &jobfault.Failure{ExitCode: 126, NotStarted: true}
	why := fmt.Sprintf("%s: %v", e.file, e.errno)
	switch e.errno {
	case syscall.ENOENT:
		f.ExitCode = 127
		why = k.explainMissing()
	case syscall.EACCES:
		why = e.file + " is not executable: permission denied"
	case syscall.EPERM:
		why += ": it has a file capability that this container does not have; those for networks require a network of its own"
	case syscall.ENOEXEC:
		why = e.file + " is not a program for this machine (exec format error)"
		if processor := processorOf(k.readHead(e.file)); processor != "" {
			why += ", but for the processor " + processor
		}
	}
	f.Text = "the program cannot be started: " + why
	return f
}

// explainMissing distinguishes a missing program from a missing interpreter, which give the same error.
func (k *instance) explainMissing() string {
	for _, file := range k.programPaths() {
		head := k.readHead(file)
		if head == nil {
			continue
		}
		if interpreter := interpreterOf(head); interpreter != "" {
			return fmt.Sprintf("%s needs the interpreter %q, which the image does not have", file, interpreter)
		}
		return file + " needs a dynamic loader that the image does not have: it was built for another C library or processor"
	}
	if name := k.Argv[0]; path.IsAbs(name) {
		return name + " does not exist in the image"
	} else if strings.Contains(name, "/") {
		return fmt.Sprintf("%s does not exist in %s", name, k.Dir)
	}
	return fmt.Sprintf("command not found: the image has no %q in its PATH (%s)", k.Argv[0], k.searchPath())
}
