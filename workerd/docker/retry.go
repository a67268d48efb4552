package docker

import (
	"context"
	"errors"
	"io"

	"github.com/weirbuild/weir/workerd/outage"
)

// How often a build or push is tried if it fails although the engine and the registry answer.
// Eight tries take about a minute.
const (
	registryTries = 8
	engineTries   = 3
	hostTries     = 4 // after these tries, some seconds, an unknown host without an address does not exist
)

// retryTransient builds or pushes, and tries again while the engine or a registry is away. It decides
// that by asking them, not by the text of the error.
func (e *Executor) retryTransient(ctx context.Context, out io.Writer, do func() error) error {
	failures, nameless := 0, 0
	return outage.Waiter{Limit: e.cfg.Outage}.Do(ctx, out, func(ctx context.Context) error {
		if e.available.isEngineDown() {
			if err := e.available.pingEngine(ctx); err != nil {
				return err
			}
		}
		err := do()
		if err == nil || ctx.Err() != nil {
			return err
		}
		if away := e.available.pingEngine(ctx); away != nil {
			return away // whatever the build's error was: an engine that stops kills its steps
		}
		stumble, ok := errors.AsType[*TransientError](err)
		if !ok {
			return err
		}
		if !e.available.checkRegistryDown(ctx, stumble.Remote) {
			failures++
		}
		if noSuchHostPattern.MatchString(stumble.Text) && !e.available.isKnownRegistry(stumble.Remote) {
			nameless++
		}
		switch {
		case nameless == hostTries:
			return &Failure{Text: stumble.Text}
		case stumble.Remote == "" && failures == engineTries:
			return &Failure{Text: stumble.Text} // the engine breaks off because of this build
		case failures == registryTries && !retryablePattern.MatchString(stumble.Text):
			return err
		}
		return &outage.Error{Service: stumble.serviceName(), Err: err}
	})
}

// serviceName names the service that failed, for the log.
func (s *TransientError) serviceName() string {
	if registry, ok := registryOf(s.Remote); ok && s.Remote != "" {
		return "registry " + registry.RegistryStr()
	}
	if s.Remote != "" {
		return s.Remote
	}
	return "the engine that builds Dockerfiles"
}
