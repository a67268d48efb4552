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

// persist builds or pushes, and tries again while the engine or a registry is away. It decides
// that by asking them, not by the text of the error.
func (e *Executor) persist(ctx context.Context, out io.Writer, do func() error) error {
	failures, nameless := 0, 0
	return outage.Waiter{Limit: e.cfg.Outage}.Do(ctx, out, func(ctx context.Context) error {
		if e.available.engineAway() {
			if err := e.available.askEngine(ctx); err != nil {
				return err
			}
		}
		err := do()
		if err == nil || ctx.Err() != nil {
			return err
		}
		if away := e.available.askEngine(ctx); away != nil {
			return away // whatever the build's error was: an engine that stops kills its steps
		}
		stumble, ok := errors.AsType[*Stumble](err)
		if !ok {
			return err
		}
		if !e.available.silence(ctx, stumble.Of) {
			failures++
		}
		if unnamed.MatchString(stumble.Text) && !e.available.knows(stumble.Of) {
			nameless++
		}
		switch {
		case nameless == hostTries:
			return &Failure{Text: stumble.Text}
		case stumble.Of == "" && failures == engineTries:
			return &Failure{Text: stumble.Text} // the engine breaks off because of this build
		case failures == registryTries && !later.MatchString(stumble.Text):
			return err
		}
		return &outage.Error{Service: stumble.service(), Err: err}
	})
}

// service names the service that failed, for the log.
func (s *Stumble) service() string {
	if registry, ok := registryOf(s.Of); ok && s.Of != "" {
		return "registry " + registry.RegistryStr()
	}
	if s.Of != "" {
		return s.Of
	}
	return "the engine that builds Dockerfiles"
}
