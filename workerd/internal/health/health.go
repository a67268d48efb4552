// Package health regularly runs a trivial build of each kind of job that a worker
// accepts, and the operator's own command, to detect a worker that cannot build.
//
// Builds run one at a time, each with a time limit. After a failure the next check comes
// sooner, so that a repaired worker is back quickly. Reading the result never waits. The
// worker decides what follows from a failure.
package health

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/weirbuild/weir/internal/protocol/kindname"
)

const (
	// buildTimeout is how long a trivial build may take. Even a busy machine needs only seconds.
	buildTimeout = 2 * time.Minute
	// retryInterval is how soon a failed check is repeated.
	retryInterval = 15 * time.Second
)

// Kind is a kind of job, with its trivial build.
type Kind struct {
	Name  string
	Build func(context.Context) error
}

// Config holds a Checker's settings.
type Config struct {
	Interval time.Duration // between two checks; 0: no regular checks, and Kinds is ignored
	Kinds    []Kind
	// Command runs the operator's check; nil: there is none. A *CommandError means that it has run and failed.
	Command    func(context.Context) error
	Changed    func() // called when Why returns something new; must not block
	Log        hclog.Logger
	Registerer prometheus.Registerer // nil: none
}

// Checker runs the health checks of one worker.
type Checker struct {
	cfg    Config
	passed *prometheus.GaugeVec
	took   *prometheus.GaugeVec

	wake chan struct{} // buffer 1; see CheckAfterFailure

	mu        sync.Mutex
	why       string
	requested *commandRun // the next run of the command, if somebody has asked for it
}

// New returns a checker. Run does the first check.
func New(c Config) *Checker {
	if c.Interval == 0 {
		c.Kinds = nil
	}
	h := &Checker{cfg: c, wake: make(chan struct{}, 1), passed: prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "weir_worker_health_check_passed", Help: "1 if the latest health check for this kind of job passed, else 0."}, []string{"kind"}),
		took: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "weir_worker_health_check_seconds", Help: "Duration of the latest health check for this kind of job."}, []string{"kind"})}
	if c.Registerer != nil {
		c.Registerer.MustRegister(h.passed, h.took)
	}
	if h.isEnabled() {
		h.why = "the first health check is still running"
	}
	return h
}

func (c *Checker) isEnabled() bool { return len(c.cfg.Kinds) > 0 || c.cfg.Command != nil }

// Why returns the failure that the latest check found, or "".
func (c *Checker) Why() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.why
}

// Run checks until ctx ends.
func (c *Checker) Run(ctx context.Context) {
	if !c.isEnabled() {
		return
	}
	due := time.NewTimer(0)
	defer due.Stop()
	kindsWhy := ""
	wasHealthy := false
	for {
		isRegular := false
		select {
		case <-ctx.Done():
			return
		case <-c.wake:
		case <-due.C:
			isRegular = true
			kindsWhy = c.checkAllKinds(ctx)
		}
		waiting := c.takeRequest()
		commandErr := c.checkCommand(ctx)
		if ctx.Err() != nil {
			return // a check that was cut short by the shutdown is not a failure
		}
		why := kindsWhy
		if commandErr != nil {
			why = cmp.Or(why, commandErr.Error())
		}
		// Do this before releasing the failed builds, so that the worker gets no new job in their
		// slots.
		c.setReason(why)
		waiting.finish(commandErr)
		switch {
		case why != "" && (isRegular || wasHealthy):
			due.Reset(min(cmp.Or(c.cfg.Interval, retryInterval), retryInterval))
		case isRegular && c.cfg.Interval > 0:
			due.Reset(c.cfg.Interval)
		}
		wasHealthy = why == ""
	}
}

// checkAllKinds tries every kind and returns the first failure.
func (c *Checker) checkAllKinds(ctx context.Context) (why string) {
	for _, k := range c.cfg.Kinds {
		if err := c.checkKind(ctx, k); err != nil && why == "" {
			why = fmt.Sprintf("the health check for %s jobs fails: %s", kindname.Format(k.Name), err)
		}
	}
	return why
}

// checkKind runs one check, and records its result in the metrics.
func (c *Checker) checkKind(ctx context.Context, k Kind) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	begun := time.Now()
	err := runTestBuild(ctx, k)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	c.took.WithLabelValues(k.Name).Set(time.Since(begun).Seconds())
	if err == nil {
		c.passed.WithLabelValues(k.Name).Set(1)
		return nil
	}
	c.passed.WithLabelValues(k.Name).Set(0)
	c.cfg.Log.Debug("health check failed", "kind", k.Name, "error", err)
	return err
}

// errSlow is the reason when a trivial build exceeds its time limit.
var errSlow = errors.New("the test build took longer than " + buildTimeout.String())

func runTestBuild(ctx context.Context, k Kind) error {
	ctx, cancel := context.WithTimeoutCause(ctx, buildTimeout, errSlow)
	defer cancel()
	err := k.Build(ctx)
	if err != nil && context.Cause(ctx) == errSlow {
		return errSlow
	}
	return err
}

func (c *Checker) setReason(why string) {
	c.mu.Lock()
	changed := why != c.why
	c.why = why
	c.mu.Unlock()
	if changed && c.cfg.Changed != nil {
		c.cfg.Changed()
	}
}
