//go:build unix

package supervise

import (
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/weirbuild/weir/internal/text/tail"
	"github.com/weirbuild/weir/workerd/internal/process/oomscore"
	"github.com/weirbuild/weir/workerd/internal/process/proclist"
)

// processTitle is argv[0] of a supervisor, which Main checks. The mode follows.
const processTitle = "weir-job-supervisor"

// process is the caller's side of a supervisor: a helper process that runs one command at a time, and kills all
// of the command's processes at its end. The caller sends it orders over a socket, and gets reports back. An
// idle supervisor is used for another command, unless it is tainted.
type process struct {
	mode       Mode
	supervisor *os.Process
	hadGuests  atomic.Bool // a second process was started beside a command

	conn    *net.UnixConn
	orders  *orderSender
	reports *gob.Decoder
	tainted atomic.Bool // must not be reused for another command
	expiry  *time.Timer // ends the supervisor after it has been idle for a while

	dead   chan struct{} // closed when the supervisor has ended; err and stderr are complete then
	err    error
	stderr tail.Writer
}

// spawnSupervisor starts a supervisor, and calls gone once when it has ended or did not start.
func spawnSupervisor(m Mode, gone func()) (*process, error) {
	conn, theirs, err := controlSocket()
	if err != nil {
		gone()
		return nil, fmt.Errorf("make control socket: %w", err)
	}
	defer theirs.Close()
	p := &process{mode: m, conn: conn, orders: newOrderSender(conn), reports: gob.NewDecoder(conn), dead: make(chan struct{})}
	p.stderr.Limit = 4096
	cmd := &exec.Cmd{
		Path:        executable,
		Args:        []string{processTitle, strconv.Itoa(int(m))},
		Env:         []string{},
		Dir:         "/",
		Stderr:      &p.stderr,
		ExtraFiles:  []*os.File{theirs},
		SysProcAttr: m.processAttributes(),
		WaitDelay:   drainTimeout,
	}
	started := make(chan error)
	go func() {
		defer gone()
		// Pdeathsig watches the thread that forks: it must live as long as the child.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := oomscore.Start(cmd)
		started <- err
		if err == nil {
			p.err = cmd.Wait()
			close(p.dead)
		}
	}()
	if err := <-started; err != nil {
		conn.Close()
		return nil, fmt.Errorf("start supervisor: %w", err)
	}
	p.supervisor = cmd.Process
	return p, nil
}

func controlSocket() (ours *net.UnixConn, theirs *os.File, err error) {
	pair, err := newSocketPair()
	if err != nil {
		return nil, nil, err
	}
	near := os.NewFile(uintptr(pair[0]), "control")
	defer near.Close() // FileConn makes a copy
	theirs = os.NewFile(uintptr(pair[1]), "control")
	conn, err := net.FileConn(near)
	if err != nil {
		theirs.Close()
		return nil, nil, err
	}
	return conn.(*net.UnixConn), theirs, nil
}

// isAlive reports whether the supervisor still runs.
func (p *process) isAlive() bool {
	select {
	case <-p.dead:
		return false
	default:
		return true
	}
}

// shutDown makes the supervisor kill what it runs, and exit.
func (p *process) shutDown() { p.conn.Close() }

// runCommand runs one command from start to end.
func (p *process) runCommand(ctx context.Context, c Command, out io.Writer) (Exit, error) {
	// The supervisor finds the files by their position, so these must follow those of the streams.
	lastFiles := []*os.File{c.Result}
	if c.View.Network != "" {
		namespace, err := os.Open(c.View.Network)
		if err != nil {
			return Exit{}, fmt.Errorf("open a namespace for the command: %w", err)
		}
		defer namespace.Close()
		lastFiles = append(lastFiles, namespace)
	}
	if c.Streams.hasTerminal() {
		p.tainted.Store(true) // not every system lets a supervisor give up its controlling terminal
	}
	streams, err := startRelay(c.Streams, out, func() { p.stopCommand(0) })
	if err != nil {
		return Exit{}, err
	}
	start := &startOrder{
		Argv:        c.Argv,
		Env:         c.Env,
		Dir:         c.Dir,
		User:        c.User.processCredential(),
		Result:      c.Result != nil,
		Hide:        c.Hide,
		Keep:        c.Keep,
		Alias:       c.Alias,
		View:        c.View,
		Group:       c.Group,
		OOMScore:    c.OOMScore,
		PIDFile:     c.PIDFile,
		Probe:       c.probe,
		TakesGuests: c.ServeGuests != nil,
	}
	err = p.orders.sendOrder(order{Start: start}, append(start.addStreams(c.Streams, streams, c.Stdin), lastFiles...)...)
	streams.closeFarEnds()
	if err != nil {
		return Exit{}, errors.Join(p.reapAfterFailure(err), streams.finishCopying())
	}
	if c.Streams != nil && c.Streams.Running != nil {
		c.Streams.Running(p.supervisor.Pid)
	}
	defer c.serveGuests(p.runGuest)()
	var stopping sync.WaitGroup
	defer stopping.Wait()
	stopping.Go(func() { p.stopOnCancel(ctx, c, streams.ended) })
	finishMeasuring := p.measureCommand(c)
	rep, err := p.awaitReport(c.Streams)
	finishMeasuring(rep)
	if outErr := streams.finishCopying(); outErr != nil {
		return Exit{}, outErr
	}
	return streams.reportLeftovers(c.Streams, rep), err
}

// measureCommand measures a running command for its meter, until finish gets its report.
func (p *process) measureCommand(c Command) (finish func(report)) {
	if c.Meter == nil {
		return func(report) {}
	}
	stopSampling := sampleMemory(p.supervisor.Pid, c.MemoryGroup)
	return func(rep report) { c.Meter.AddCommand(stopSampling(rep.LargestResident), rep.CPU) }
}

// awaitReport returns when every process of the command is dead.
func (p *process) awaitReport(s *Streams) (report, error) {
	rep, err := receiveReport(p.reports, s)
	if err != nil {
		return rep, p.reapAfterFailure(err)
	}
	if rep.Unfit || rep.IsShutdown || rep.Broken != "" {
		p.tainted.Store(true)
	}
	return rep, rep.err()
}

// stuckTimeout is how long a supervisor that had guests may take to kill its command.
const stuckTimeout = 5 * time.Second

// stopOnCancel stops the command when ctx ends. It passes on the user's signal, if any, and then orders a stop
// with the rest of the grace period. c.Kill ends that period early.
func (p *process) stopOnCancel(ctx context.Context, c Command, ended <-chan struct{}) {
	select {
	case <-ended:
		return
	case <-ctx.Done():
	}
	if c.BeforeStop != nil {
		c.BeforeStop(func() []proclist.Process { return proclist.ListBelow(p.supervisor.Pid) })
	}
	grace := c.gracePeriod(context.Cause(ctx))
	send := func(signal syscall.Signal) { p.sendStop(stopOrder{Grace: grace, Signal: signal}) }
	grace = c.Streams.PassSignal(context.Cause(ctx), grace, SignalTarget{Send: send, Ended: ended, Kill: c.Kill})
	p.stopCommand(grace)
	select {
	case <-ended:
		return
	case <-time.After(grace):
	case <-c.Kill:
		p.stopCommand(0)
	}
	select {
	case <-ended:
	case <-time.After(stuckTimeout):
		// A command can suspend a guest between fork and exec, and the supervisor then waits for it.
		if p.hadGuests.Load() && p.mode.HasNamespaces() {
			_ = p.supervisor.Kill() // this also kills everything in its PID namespace
		}
	}
}

// stopCommand tells the supervisor to end its command. If sending fails, the supervisor is
// already gone, and its command, too.
func (p *process) stopCommand(grace time.Duration) { p.sendStop(stopOrder{Grace: grace}) }

// sendStop taints the supervisor, because an order that arrives late could stop its next command.
func (p *process) sendStop(stop stopOrder) {
	p.tainted.Store(true)
	_ = p.orders.sendOrder(order{Stop: &stop})
}

// reapAfterFailure ends a supervisor that failed, and returns the reason.
func (p *process) reapAfterFailure(err error) error {
	p.tainted.Store(true)
	p.shutDown()
	<-p.dead
	if p.err != nil {
		err = p.err
	}
	if stderr := strings.TrimSpace(p.stderr.String()); stderr != "" {
		return fmt.Errorf("supervisor ended early: %w: %s", err, stderr)
	}
	return fmt.Errorf("supervisor ended early: %w", err)
}
