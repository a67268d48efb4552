//go:build linux

package sandbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/workerd/internal/jobfault"
	"github.com/weirbuild/weir/workerd/internal/privatenet"
)

const portPollInterval = 50 * time.Millisecond

// setupServerWait is how long a server that listens only at 127.0.0.1 is taken for a temporary one. Images
// such as MongoDB's run one on their usual port while they create users, since Docker hides it from clients.
var setupServerWait = 15 * time.Second

// probeService closes v.ready when the service's program runs and its ports answer. It gives up when the
// service ends.
func (s *surroundings) probeService(v *service) {
	select {
	case <-v.started:
	case <-v.ended:
		if !v.isDone {
			return
		}
	}
	for _, port := range v.ports {
		if v.awaited.Store(port); !s.probePort(v, port) {
			return
		}
	}
	close(v.ready)
}

// probePort waits until a port answers at the address of eth0, or has answered at 127.0.0.1 for setupServerWait
// or until the timeout. It returns false if the service ends first.
func (s *surroundings) probePort(v *service, port uint32) bool {
	tick := time.NewTicker(portPollInterval)
	defer tick.Stop()
	var firstAnswer time.Time
	for ctx, p := s.life, uint16(port); ; {
		isLate := isClosed(v.late)
		switch {
		case !s.mayOwnPort(v, p):
		case s.network.IsListeningOnAll(ctx, p):
			return true
		case s.network.IsListeningAtInterface(ctx, p):
			if !s.network.IsListening(ctx, p) {
				v.isAtInterface.Store(true)
			}
			return true
		case firstAnswer.IsZero() && !isLate:
			if s.network.IsListening(ctx, p) {
				firstAnswer = time.Now()
			}
		case (isLate || time.Since(firstAnswer) >= setupServerWait) && s.network.IsListening(ctx, p):
			v.loopbackPorts = append(v.loopbackPorts, port)
			return true
		}
		if isLate {
			close(v.silent)
			return false
		}
		select {
		case <-v.ended:
			return false
		case <-tick.C:
		}
	}
}

// isListening reports whether a port answers at an address to which a service's name can lead.
func (s *surroundings) isListening(ctx context.Context, port uint32) bool {
	return s.network.IsListening(ctx, uint16(port)) || s.network.IsListeningAtInterface(ctx, uint16(port))
}

// awaitServices waits until all services are ready. For one that starts after others, the timeout begins anew.
func (s *surroundings) awaitServices(ctx context.Context, timeout time.Duration) error {
	deadline := time.Now().Add(timeout)
	for i, v := range s.services {
		if len(v.after) > 0 {
			deadline = time.Now().Add(timeout)
		}
		if err := s.awaitService(ctx, v, deadline); err != nil {
			return s.explainUnready(ctx, v, err, timeout)
		}
		if silent, err := s.confirmServices(ctx, s.services[:i+1], deadline); err != nil {
			return s.explainUnready(ctx, silent, err, timeout)
		}
		for _, port := range v.loopbackPorts {
			s.log.Note(fmt.Sprintf("[service %s listens only at 127.0.0.1:%d, so the job has waited up to %v for its set-up: let it listen at all addresses]",
				v.name, port, setupServerWait))
		}
		if len(v.ports) == 0 {
			s.log.Note(fmt.Sprintf("[service %s exposes no TCP port, so the job has only waited for its program to start: name one with --service-port]", v.name))
		} else {
			s.log.Note(fmt.Sprintf("[service %s answers on port %s]", v.name, strings.Trim(fmt.Sprint(v.ports), "[]")))
		}
	}
	return s.findEnded()
}

var (
	errLate   = errors.New("the service is not ready in time")
	errSilent = errors.New("the service does not answer under its name")
)

// confirmServices waits until services answer at the same time: a server may have died, or may be restarting,
// since it first answered. With an error, it returns the service that does not.
func (s *surroundings) confirmServices(ctx context.Context, services []*service, deadline time.Time) (*service, error) {
	tick := time.NewTicker(portPollInterval)
	defer tick.Stop()
	for {
		i := slices.IndexFunc(services, func(v *service) bool { return !s.chooseAddress(ctx, v) })
		if i < 0 {
			return nil, nil
		}
		if err := cmp.Or(ctx.Err(), s.findEnded()); err != nil {
			return services[i], err
		}
		if time.Now().After(deadline) {
			return services[i], errSilent
		}
		<-tick.C
	}
}

// chooseAddress lets a service's name lead to an address at which all its ports answer, and reports whether there is one.
func (s *surroundings) chooseAddress(ctx context.Context, v *service) bool {
	answersAt := func(isListening func(context.Context, uint16) bool) bool {
		return !slices.ContainsFunc(v.ports, func(port uint32) bool {
			v.awaited.Store(port)
			return !s.mayOwnPort(v, uint16(port)) || !isListening(ctx, uint16(port))
		})
	}
	isAtLoopback := answersAt(s.network.IsListening)
	if !isAtLoopback && !answersAt(s.network.IsListeningAtInterface) {
		return false
	}
	v.isAtInterface.Store(!isAtLoopback)
	return true
}

// mayOwnPort reports false if whatever answers on a port is another service.
func (s *surroundings) mayOwnPort(v *service, port uint16) bool {
	return len(s.names) == 1 || s.network.HasListener(v.listProcesses(), port)
}

// explainUnready logs the output of a service for which the job has waited in vain, and returns the job's error.
func (s *surroundings) explainUnready(ctx context.Context, v *service, err error, timeout time.Duration) error {
	switch {
	case ctx.Err() != nil:
		s.log.Note(v.describeWithOutput(fmt.Sprintf("the job was stopped while it waited for service %s to %s", v.name, v.describeAwaited())))
		return context.Cause(ctx)
	case errors.Is(err, errLate):
		return s.explainLateness(ctx, v, timeout)
	case !errors.Is(err, errSilent):
		return err
	}
	what := fmt.Sprintf("service %s has ports only at 127.0.0.1 and others only at %s", v.name, privatenet.InterfaceAddress())
	advice := "its name can lead to only one address, so let it listen at all"
	for _, port := range v.ports {
		if !s.mayOwnPort(v, uint16(port)) || !s.isListening(ctx, port) {
			what, advice = fmt.Sprintf("service %s stopped answering on port %d before the job could start", v.name, port), "see its output in the log"
		}
	}
	s.log.Note(v.describeWithOutput(what))
	return jobfault.Failed("%s: %s", what, advice)
}

// awaitService waits until a service is ready. It fails as soon as any service ends.
func (s *surroundings) awaitService(ctx context.Context, v *service, deadline time.Time) error {
	tick := time.NewTicker(portPollInterval)
	defer tick.Stop()
	for timeout := time.After(time.Until(deadline)); ; {
		select {
		case <-v.ready:
			return s.findEnded()
		case <-tick.C:
			if err := s.findEnded(); err != nil {
				return err
			}
		case <-timeout:
			if !isClosed(v.started) {
				return errLate
			}
			close(v.late)
		case <-v.silent:
			return errLate
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// describeAwaited returns what a service has yet to do.
func (v *service) describeAwaited() string {
	if len(v.ports) == 0 {
		return "start"
	}
	return fmt.Sprintf("answer on port %d", v.awaited.Load())
}

// explainLateness logs the output of a service that is not ready in time, and returns the job's failure.
func (s *surroundings) explainLateness(ctx context.Context, v *service, timeout time.Duration) error {
	late := fmt.Sprintf("service %s did not %s within %v", v.name, v.describeAwaited(), timeout)
	s.log.Note(v.describeWithOutput(late))
	switch {
	case len(v.ports) == 0:
		return jobfault.Failed("%s", late)
	case s.isListening(ctx, v.awaited.Load()):
		return jobfault.Failed("%s: another service has that port, and they share one network: move one to another port", late)
	}
	return jobfault.Failed("%s: if it uses other ports, name them with --service-port %s:PORT", late, v.name)
}
