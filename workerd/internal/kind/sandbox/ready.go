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

	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/container/privatenet"
)

// This file decides when the job's services are ready. All services share one network, so an answer on a port
// may come from another service.
//
// Each service has a goroutine, probeService, that tries its ports until each has answered. The attempt itself
// runs awaitServices, which waits for the services in their start order. When the timeout passes, the attempt
// marks the service as overdue. The goroutine then probes once more, and marks it as ready or as silent.

const portPollInterval = 50 * time.Millisecond

// setupServerWait is how long a server that listens only at 127.0.0.1 is taken for a temporary one.
// Images such as MongoDB's run a temporary server on their usual port while they create users,
// since Docker hides 127.0.0.1 from clients.
//
// It is also how long a job waits for a service to exit if another service has its port, or to
// reopen a port that it has closed.
var setupServerWait = 15 * time.Second

// probeService makes a service ready when the service's program runs and its ports answer. It gives up when the
// service ends.
func (s *serviceNetwork) probeService(v *service) {
	select {
	case <-v.whenReached(serviceStarted):
	case <-v.ended:
		if !v.isDone {
			return
		}
	}
	for _, port := range v.ports {
		v.awaited.Store(port)
		if !s.probePort(v, port) {
			return
		}
	}
	v.enterState(serviceReady)
}

// tentativeAnswer is an answer on a port that counts only if it is still there after setupServerWait.
type tentativeAnswer struct{ first time.Time }

// hasHeld reports whether the port has answered for long enough to count. isThere probes the port.
// If isLate is set, the job's timeout has passed, and a single answer is enough.
func (a *tentativeAnswer) hasHeld(isLate bool, isThere func() bool) bool {
	if isLate || (!a.first.IsZero() && time.Since(a.first) >= setupServerWait) {
		return isThere()
	}
	if a.first.IsZero() && isThere() {
		a.first = time.Now()
	}
	return false
}

// probePort waits until the service answers on a port at the address of eth0. An answer only at
// 127.0.0.1, or from another service, counts only after setupServerWait. It returns false if the
// service ends or the timeout passes first.
func (s *serviceNetwork) probePort(v *service, port uint32) bool {
	tick := time.Tick(portPollInterval)
	var loopback, foreign tentativeAnswer
	for ctx, p := s.life, uint16(port); ; {
		isLate := v.hasReached(serviceOverdue)
		isOwn := s.mayOwnPort(v, p)
		switch {
		case isOwn && s.network.IsListeningOnAll(ctx, p):
			return true
		case isOwn && s.network.IsListeningAtInterface(ctx, p):
			v.isAtInterface.Store(!s.network.IsListening(ctx, p))
			return true
		case isOwn:
			if loopback.hasHeld(isLate, func() bool { return s.network.IsListening(ctx, p) }) {
				v.loopbackPorts = append(v.loopbackPorts, port)
				return true
			}
		case foreign.hasHeld(isLate, func() bool { return s.network.IsPortTaken(p) && !s.mayOwnPort(v, p) }):
			v.foreignPorts = append(v.foreignPorts, port)
			return true
		}
		if isLate {
			v.enterState(serviceSilent)
			return false
		}
		select {
		case <-v.ended:
			return false
		case <-tick:
		}
	}
}

// isListening reports whether a port answers at an address to which a service's name can lead.
func (s *serviceNetwork) isListening(ctx context.Context, port uint32) bool {
	return s.network.IsListening(ctx, uint16(port)) || s.network.IsListeningAtInterface(ctx, uint16(port))
}

// awaitServices waits until all services are ready. The timeout starts again for each service that
// waits for other services.
func (s *serviceNetwork) awaitServices(ctx context.Context, timeout time.Duration) error {
	deadline := time.Now().Add(timeout)
	var answering []*service
	for _, v := range s.services {
		if len(v.after) > 0 {
			deadline = time.Now().Add(timeout)
		}
		err := s.awaitService(ctx, v, deadline)
		if err == nil {
			answering, err = s.confirmServices(ctx, append(answering, v))
		}
		switch {
		case ctx.Err() != nil:
			s.logOutput(v, fmt.Sprintf("the job was stopped while it waited for service %s to %s", v.name, v.describeAwaited()))
			return context.Cause(ctx)
		case errors.Is(err, errLate):
			return s.explainLateness(v, timeout)
		case err != nil:
			return err
		case slices.Contains(answering, v):
			s.reportReady(v)
		}
	}
	return s.findEnded()
}

var errLate = errors.New("the service is not ready in time")

func (s *serviceNetwork) reportReady(v *service) {
	for _, port := range v.loopbackPorts {
		s.log.Note(fmt.Sprintf("[service %s listens only at 127.0.0.1:%d, so the job has waited up to %v for its set-up: "+
			"let it listen at all addresses]",
			v.name, port, setupServerWait))
	}
	for _, port := range v.foreignPorts {
		s.warnUser(fmt.Sprintf("service %s runs, but another service answers on its port %d: "+
			"if it needs that port, move one of the two", v.name, port))
	}
	switch {
	case len(v.ports) == 0:
		s.log.Note(fmt.Sprintf("[service %s exposes no TCP port, so the job has only waited for its program to start: "+
			"name one with --service-port]", v.name))
	case len(v.foreignPorts) == 0:
		s.log.Note(fmt.Sprintf("[service %s answers on port %s]", v.name, strings.Trim(fmt.Sprint(v.ports), "[]")))
	}
}

// confirmServices waits until all the given services answer at the same time, since a server may
// have died or be restarting after its first answer. It returns the services that answer. A service
// that still runs but no longer answers gets only a warning: it may have opened its port just to
// signal that its work is done.
func (s *serviceNetwork) confirmServices(ctx context.Context, services []*service) (answering []*service, err error) {
	tick := time.Tick(portPollInterval)
	for began := time.Now(); ; <-tick {
		answering = slices.DeleteFunc(slices.Clone(services), func(v *service) bool { return !s.chooseAddress(ctx, v) })
		if err := cmp.Or(ctx.Err(), s.findEnded()); err != nil || len(answering) == len(services) {
			return answering, err
		}
		if time.Since(began) >= setupServerWait {
			break
		}
	}
	for _, v := range services {
		if !slices.Contains(answering, v) {
			s.warnUser(s.describeSilence(ctx, v))
		}
	}
	return answering, nil
}

// chooseAddress picks the address to which a service's name resolves: the loopback address or that
// of eth0, whichever all its ports answer at. It returns false if there is no such address.
func (s *serviceNetwork) chooseAddress(ctx context.Context, v *service) bool {
	answersAt := func(isListening func(context.Context, uint16) bool) bool {
		return !slices.ContainsFunc(v.ports, func(port uint32) bool {
			v.awaited.Store(port)
			return !slices.Contains(v.foreignPorts, port) && (!s.mayOwnPort(v, uint16(port)) || !isListening(ctx, uint16(port)))
		})
	}
	isAtLoopback := answersAt(s.network.IsListening)
	if !isAtLoopback && !answersAt(s.network.IsListeningAtInterface) {
		return false
	}
	v.isAtInterface.Store(!isAtLoopback)
	return true
}

// mayOwnPort reports whether the socket that listens on port may be the service's. It returns false only if
// none of its processes listens there and the job has other services.
func (s *serviceNetwork) mayOwnPort(v *service, port uint16) bool {
	return len(s.names) == 1 || s.network.HasListener(v.listProcesses(), port)
}

// describeSilence says why chooseAddress finds no address.
func (s *serviceNetwork) describeSilence(ctx context.Context, v *service) string {
	for _, port := range v.ports {
		if !s.mayOwnPort(v, uint16(port)) || !s.isListening(ctx, port) {
			return fmt.Sprintf("service %s runs, but has stopped answering on port %d", v.name, port)
		}
	}
	return fmt.Sprintf("service %s has ports only at 127.0.0.1 and others only at %s: "+
		"its name can lead to only one address, so let it listen at all",
		v.name, privatenet.InterfaceAddress())
}

// awaitService waits until a service is ready. It fails as soon as any service ends.
func (s *serviceNetwork) awaitService(ctx context.Context, v *service, deadline time.Time) error {
	tick := time.Tick(portPollInterval)
	for timeout := time.After(time.Until(deadline)); ; {
		select {
		case <-v.whenReached(serviceSilent): // the probes have ended; a ready service is past this state too
			if !v.hasReached(serviceReady) {
				return errLate
			}
			return s.findEnded()
		case <-tick:
			if err := s.findEnded(); err != nil {
				return err
			}
		case <-timeout:
			if !v.hasReached(serviceStarted) {
				return errLate
			}
			v.enterState(serviceOverdue)
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// describeAwaited returns what a service has yet to do, for a message: "start" or "answer on port
// N".
func (svc *service) describeAwaited() string {
	if len(svc.ports) == 0 {
		return "start"
	}
	return fmt.Sprintf("answer on port %d", svc.awaited.Load())
}

// explainLateness logs the output of a service that is not ready in time, and returns the job's failure.
func (s *serviceNetwork) explainLateness(v *service, timeout time.Duration) error {
	late := fmt.Sprintf("service %s did not %s within %v", v.name, v.describeAwaited(), timeout)
	s.logOutput(v, late)
	if len(v.ports) == 0 {
		return jobfault.Failed("%s", late)
	}
	return jobfault.Failed("%s: if it uses other ports, name them with --service-port %s:PORT", late, v.name)
}
