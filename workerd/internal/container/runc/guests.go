//go:build linux

package runc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/supervise"
)

// serveGuests calls the command's ServeGuests once its program runs, and returns when the container and
// its guests have ended.
func (inst *instance) serveGuests() {
	select {
	case <-inst.started:
	case <-inst.ended:
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	var serving sync.WaitGroup
	serving.Go(func() { inst.ServeGuests(ctx, inst.runGuest) })
	<-inst.ended
	cancel()
	serving.Wait()
}

// guest is a second process in a container. The runtime gives it the container's namespaces, cgroup and
// filter of system calls.
type guest struct {
	*instance
	dir string // directory of the guest's files, relative to the bundle
}

func (g guest) file(name string) string { return filepath.Join(g.bundle, g.dir, name) }

// runGuest implements container.RunGuest: it runs a second process in the container. A program that cannot
// start gets a shell's exit code, 126 or 127. If the container's end may have cut the process short, the error
// is supervise.ErrCommandEnded.
func (inst *instance) runGuest(ctx context.Context, wanted supervise.Guest) (container.Exit, error) {
	g := guest{instance: inst, dir: fmt.Sprint("guest-", inst.next.Add(1))}
	defer func() { _ = os.RemoveAll(g.file("")) }() // if this fails, the files are removed with the bundle
	c, err := g.prepareCommand(wanted)
	if err != nil {
		return container.Exit{}, fmt.Errorf("prepare a second process: %w", err)
	}
	killCtx, kill := context.WithCancel(context.Background())
	var hangingUp sync.WaitGroup
	hangingUp.Go(func() { g.hangUpOnCancel(ctx, wanted.Streams, killCtx.Done()); kill() })
	status, err := inst.runner.Run(killCtx, c, io.Discard) // discard runc's own output: its errors are in its log too
	kill()
	hangingUp.Wait()
	if err == nil {
		err = startError(g.file("log"))
	}
	mayBeCutShort := err != nil || !status.Ok() || status.HadLeftovers
	if failure, ok := errors.AsType[*jobfault.Failure](err); ok && failure.NotStarted {
		failure.ExitCode = 127
		if strings.Contains(failure.Text, "permission denied") {
			failure.ExitCode = 126
		}
	} else if inst.isStopping.Load() || (mayBeCutShort && inst.isEnding()) {
		err = supervise.ErrCommandEnded
	}
	return container.Exit{Code: exitCode(status)}, err
}

// prepareCommand returns the call of the runtime that starts the guest.
func (g guest) prepareCommand(wanted supervise.Guest) (c supervise.Command, err error) {
	program, err := exec.LookPath(g.cfg.Program)
	if err != nil {
		return c, err
	}
	if g.gvisor && wanted.Streams.Terminal != nil {
		return c, jobfault.Failed("%s", ErrNoTerminals)
	}
	if wanted.Argv[0] == container.OwnProgram {
		if err := g.provideOwnProgram(); err != nil {
			return c, err
		}
	}
	process := g.processConfig()
	process.Args = wanted.Argv
	process.Env = wanted.Env
	addTerminal(process, wanted.Streams)
	config, err := json.Marshal(process)
	if err = errors.Join(err, os.Mkdir(g.file(""), 0o700), os.WriteFile(g.file("process.json"), config, 0o600)); err != nil {
		return c, err
	}
	c = supervise.Command{Env: runcEnv, Dir: "/", View: g.runtimeView(), Grace: func(error) time.Duration { return 0 }}
	args, err := g.connectStreams(&c, *wanted.Streams, filepath.Join(g.dir, "terminal"))
	if g.gvisor { // Do not detach: runsc itself waits for the process.
		args = append(args, "--internal-pid-file", g.file("pid"))
	} else {
		c.PIDFile = g.file("pid")
		args = append(args, "--detach", "--pid-file", c.PIDFile)
	}
	c.Argv = slices.Concat([]string{program},
		g.runcArguments("--log", g.file("log"), "--log-format", "json", "exec", "--process", g.file("process.json")),
		args, []string{g.id})
	return c, err
}

// hangUpOnCancel signals the guest when ctx ends, and returns when it is time to kill the guest.
func (g guest) hangUpOnCancel(ctx context.Context, streams *supervise.Streams, ended <-chan struct{}) {
	send := func(signal syscall.Signal) {
		if awaitProcess(g.readPID, ended) != 0 {
			g.signalGuest(signal)
			streams.ReportSignal()
		}
	}
	if !supervise.StopGuest(ctx, streams, supervise.SignalTarget{Send: send, Ended: ended}) {
		return
	}
	g.signalGuest(syscall.SIGHUP)
	select {
	case <-ended:
	case <-time.After(supervise.HangupGrace):
		if g.gvisor { // The supervisor cannot kill processes inside gVisor, so send SIGKILL here.
			g.signalGuest(syscall.SIGKILL)
		}
	}
}

// readPID returns the guest's process id, or 0 if the guest has not started yet.
func (g guest) readPID() int {
	text, _ := os.ReadFile(g.file("pid"))
	pid, _ := strconv.Atoi(string(text))
	return pid
}

func (g guest) signalGuest(signal syscall.Signal) {
	switch pid := g.readPID(); {
	case pid <= 1: // The guest has not started yet.
	case g.gvisor:
		g.signalGroupInGVisor(pid, signal)
	default:
		_ = syscall.Kill(-pid, signal)
	}
}

// isEnding reports whether the container's command has ended. That kills the guests, and their end
// may be noticed before the container's.
func (inst *instance) isEnding() bool {
	select {
	case <-inst.ended:
		return true
	default:
	}
	if inst.gvisor {
		return !inst.hasCommandInGVisor(context.Background())
	}
	const exiting = 0x4 // PF_EXITING
	flags, exists := readProcessFlags(inst.firstProcess())
	return !exists || flags&exiting != 0
}
