package supervise

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"
)

// Runner runs commands in one mode. It reuses idle supervisors, because starting one
// takes longer than most small commands. Close ends them.
type Runner struct {
	Mode Mode
	// FallbackReason is why New had to fall back to a lesser mode, or nil.
	FallbackReason error

	mu       sync.Mutex
	idle     []*process
	closed   bool
	unmapped *Runner        // the runner for commands that must see the real owners of files
	live     sync.WaitGroup // counts the supervisors that have not ended
}

// Limits on the number and lifetime of idle supervisors.
const (
	maxIdle     = 16
	idleTimeout = 20 * time.Second
)

var errClosed = errors.New("this runner is closed")

// New returns a runner in the best mode that works here. On Linux, that is a PID namespace for root, one
// inside a user namespace for other users, or else a subreaper. It tests each mode with a real
// supervisor.
func New(ctx context.Context) (*Runner, error) {
	var fallbackReason error
	for _, mode := range listModes() {
		r := &Runner{Mode: mode, FallbackReason: fallbackReason}
		fallbackReason = r.probeMode(ctx)
		if fallbackReason == nil {
			return r, nil
		}
		r.Close()
	}
	return nil, fmt.Errorf("supervise commands: %w", fallbackReason)
}

// Unmapped returns a runner for commands that must see the real owners of files, as ssh
// does before it trusts its configuration. In a user namespace, that is a separate
// Subreaper, which is not safe for hostile commands; otherwise it is r. It closes with r.
func (r *Runner) Unmapped() *Runner {
	if r.Mode != UserNamespace {
		return r
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.unmapped == nil {
		r.unmapped = &Runner{Mode: Subreaper, closed: r.closed}
	}
	return r.unmapped
}

// probeMode starts a supervisor to test its namespaces and mounts.
func (r *Runner) probeMode(ctx context.Context) error {
	c := Command{Argv: []string{"probe"}, Dir: RootDir(), probe: true}
	if _, err := r.Run(ctx, c, io.Discard); err != nil {
		return fmt.Errorf("try a %s: %w", r.Mode, err)
	}
	return nil
}

// Run runs c and copies its standard output and error to out, in one stream. It returns
// when every process of c is dead and out has all output.
//
// A *StartError means that c cannot run on any machine. Any other error concerns this
// machine: the supervisor did not start, or writing to out failed, which kills c. When
// ctx ends, Run stops c, and Exit says how it ended.
func (r *Runner) Run(ctx context.Context, c Command, out io.Writer) (Exit, error) {
	if err := c.validate(); err != nil {
		return Exit{}, err
	}
	if ctx.Err() != nil {
		return Exit{}, fmt.Errorf("run %q: %w", c.Argv[0], context.Cause(ctx))
	}
	p, err := r.acquireSupervisor()
	if err != nil {
		return Exit{}, fmt.Errorf("run %q: %w", c.Argv[0], err)
	}
	exit, err := p.runCommand(ctx, c, out)
	r.releaseSupervisor(p)
	if _, isStartError := errors.AsType[*StartError](err); err != nil && !isStartError {
		err = fmt.Errorf("run %q: %w", c.Argv[0], err)
	}
	return exit, err
}

// Close waits for running commands and ends all supervisors. The runner cannot be used
// afterwards.
func (r *Runner) Close() {
	r.mu.Lock()
	r.closed = true
	idle := r.idle
	unmapped := r.unmapped
	r.idle = nil
	r.mu.Unlock()
	for _, p := range idle {
		p.shutDown()
	}
	if unmapped != nil {
		unmapped.Close()
	}
	r.live.Wait()
}

// acquireSupervisor returns an idle supervisor, or a new one.
func (r *Runner) acquireSupervisor() (*process, error) {
	if p := r.takeIdle(); p != nil {
		return p, nil
	}
	r.mu.Lock()
	if r.closed {
		r.mu.Unlock()
		return nil, errClosed
	}
	r.live.Add(1)
	r.mu.Unlock()
	return spawnSupervisor(r.Mode, r.live.Done)
}

func (r *Runner) takeIdle() *process {
	r.mu.Lock()
	defer r.mu.Unlock()
	for len(r.idle) > 0 {
		p := r.idle[len(r.idle)-1]
		r.idle = r.idle[:len(r.idle)-1]
		p.expiry.Stop()
		if p.isAlive() {
			return p
		}
		p.shutDown()
	}
	return nil
}

// releaseSupervisor keeps a supervisor for the next command, unless it was told to stop one: a late
// order could stop the next command, too.
func (r *Runner) releaseSupervisor(p *process) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if p.tainted.Load() || r.closed || len(r.idle) >= maxIdle {
		p.shutDown()
		return
	}
	p.expiry = time.AfterFunc(idleTimeout, func() { r.expireIdle(p) })
	r.idle = append(r.idle, p)
}

func (r *Runner) expireIdle(p *process) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if i := slices.Index(r.idle, p); i >= 0 {
		r.idle = slices.Delete(r.idle, i, i+1)
		p.shutDown()
	}
}
