//go:build linux

package privatenet

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/internal/attempt/sidelog"
	"github.com/weirbuild/weir/workerd/internal/process/oomscore"
)

// findSlirp returns the path of slirp4netns, or an error that says which requirement of private
// networks is not met.
func findSlirp() (string, error) {
	if os.Geteuid() != 0 {
		return "", errors.New("private networks need root: run the worker as root")
	}
	program, err := exec.LookPath("slirp4netns")
	if err != nil {
		return "", errors.New("private networks need slirp4netns: install that package")
	}
	if _, err := os.Stat("/dev/net/tun"); err != nil {
		return "", errors.New("private networks need /dev/net/tun: load the kernel module tun, or give the device to the worker's container")
	}
	return program, nil
}

// slirp is a running slirp4netns.
type slirp struct {
	cmd      *exec.Cmd
	output   *sidelog.Tail
	ready    *os.File // gets a byte when the interface exists
	exitPipe *os.File // the process exits when this is closed, as it is when the worker dies

	ended chan struct{}
	why   error // why the process ended; set before ended is closed
}

// startSlirp starts slirp4netns for a namespace. It is killed when life ends. The caller must call wait.
func startSlirp(life context.Context, program string, namespace *os.File) (*slirp, error) {
	ready, theirReady, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer theirReady.Close()
	theirExitPipe, exitPipe, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(err, ready.Close())
	}
	defer theirExitPipe.Close()
	s := &slirp{output: sidelog.NewTail(3), ready: ready, exitPipe: exitPipe, ended: make(chan struct{})}
	s.cmd = exec.CommandContext(life, program, "--ready-fd=3", "--exit-fd=4", "--mtu="+strconv.Itoa(mtu), "--cidr="+slirpRange.String(),
		"--disable-host-loopback", "--enable-sandbox", "--enable-seccomp", "--netns-type=path", "/proc/self/fd/5", slirpLink)
	s.cmd.ExtraFiles = []*os.File{theirReady, theirExitPipe, namespace}
	s.cmd.Dir = "/"
	s.cmd.Env = []string{}
	s.cmd.Stderr = s.output
	s.cmd.WaitDelay = time.Second
	// Give slirp4netns a private mount namespace. As root, --enable-sandbox would otherwise unmount
	// what is below the machine's shared mounts. Unshareflags, unlike Cloneflags, also makes all
	// mounts private.
	s.cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: unix.CLONE_NEWNS, Setsid: true}
	if err := oomscore.Start(s.cmd); err != nil {
		return nil, errors.Join(fmt.Errorf("start slirp4netns: %w", err), ready.Close(), exitPipe.Close())
	}
	var files unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &files) == nil {
		files.Cur = min(files.Max, maxConnections)
		// if this fails, slirp4netns keeps the usual limit of 1024 files
		_ = unix.Prlimit(s.cmd.Process.Pid, unix.RLIMIT_NOFILE, &files, nil)
	}
	return s, nil
}

// maxConnections limits a network's connections to the outside, each of which takes a port of the worker.
const maxConnections = 8192

// wait waits for the end of the process, and describes it.
func (s *slirp) wait() error {
	_ = s.cmd.Wait() // ProcessState says more than the error
	s.why = fmt.Errorf("slirp4netns ended (%v)", s.cmd.ProcessState)
	if words := strings.Fields(s.output.String()); len(words) > 0 && s.cmd.ProcessState.Exited() {
		s.why = fmt.Errorf("%w: %s", s.why, strings.Join(words, " "))
	}
	_ = s.ready.Close()
	_ = s.exitPipe.Close()
	close(s.ended)
	return s.why
}

// awaitReady waits until the process has made its interface.
func (s *slirp) awaitReady(ctx context.Context) error {
	return outage.CallWithin(ctx, "slirp4netns", outage.AnswerTimeout, func(ctx context.Context) error {
		defer context.AfterFunc(ctx, func() { _ = s.ready.Close() })()
		if _, err := s.ready.Read(make([]byte, 1)); err == nil {
			return nil
		}
		select {
		case <-s.ended:
			return s.why
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	})
}
