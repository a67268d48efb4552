//go:build linux

package docker

import (
	"cmp"
	"context"
	"errors"
	"io"

	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
)

// How many times a build or push is tried if it fails although the engine and the registry answer. Eight
// tries take about a minute.
const (
	registryTries = 8
	engineTries   = 3
	hostTries     = 4 // after these tries (a few seconds), an unknown host that does not resolve is taken not to exist
)

// retryTransient runs a build or push, and retries while the engine or a registry is down. It decides that
// by pinging them, not by the text of the error. do learns whether it follows a wait for one of them.
// guard may forbid another try, and may be nil.
func (e *Executor) retryTransient(ctx context.Context, out io.Writer, guard *runGuard, do func(hasWaited bool) error) error {
	failures := 0
	lookupFailures := 0
	var refusal string // of the latest try
	hasWaited := false
	return outage.Waiter{Limit: e.cfg.Outage}.Do(ctx, out, func(ctx context.Context) error {
		lastRefusal := refusal
		refusal = ""
		if e.available.isEngineDown() {
			hasWaited = true
			if err := e.available.pingEngine(ctx); err != nil {
				return err
			}
		}
		failedPings := e.available.countFailedPings()
		err := do(hasWaited)
		hasWaited = true
		if err == nil || ctx.Err() != nil {
			return err
		}
		// An engine that stops kills its steps, so the build's own error says nothing then.
		away := e.available.pingEngine(ctx)
		if away != nil && !guard.allowsTry() {
			return guard.endWith(away, false)
		} else if away != nil {
			return away
		}
		if e.available.countFailedPings() > failedPings {
			// the engine is back already, but another job saw it down meanwhile
			err = &TransientError{Text: err.Error()}
		}
		transient, ok := errors.AsType[*TransientError](err)
		if !ok {
			return err
		}
		if !guard.allowsTry() {
			return guard.endWith(err, transient.Remote != "")
		}
		answer := withoutNames(transient.Text, transient.Remote)
		if !e.available.checkRegistryDown(ctx, transient.Remote) {
			failures++
			refusal = findRefusal(answer)
		}
		if noSuchHostPattern.MatchString(answer) && !e.available.isKnownRegistry(transient.Remote) {
			lookupFailures++
		}
		switch {
		case transient.Remote != "" && refusal != "" && refusal == lastRefusal:
			return &jobfault.Failure{Text: transient.Text, Remote: transient.Remote}
		case lookupFailures == hostTries:
			return &jobfault.Failure{Text: transient.Text}
		case transient.Remote == "" && failures == engineTries:
			return &jobfault.Failure{Text: transient.Text} // this build makes the engine disconnect
		case failures == registryTries && !retryablePattern.MatchString(answer):
			return err
		}
		return &outage.Error{Service: transient.serviceName(), Err: err}
	})
}

// serviceName names the service that failed, for the log.
func (e *TransientError) serviceName() string {
	if registry, ok := registryOf(e.Remote); ok && e.Remote != "" {
		return "registry " + registry.RegistryStr()
	}
	return cmp.Or(e.Remote, "the engine that builds Dockerfiles")
}
