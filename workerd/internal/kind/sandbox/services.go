//go:build linux

package sandbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/attempt/sidelog"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/engine"
	"github.com/weirbuild/weir/workerd/internal/container/privatenet"
	"github.com/weirbuild/weir/workerd/internal/jobdir"
)

// A service is a container that runs beside a job's own, such as a database for its tests. The job and its
// services share one private network, in which each service has a host name.
//
// A service is first prepared: its container exists. It starts once the services that it waits for are ready.
// It is ready when its ports answer. The job's command starts when all services are ready.

// DefaultServiceTimeout is how long a job waits for the ports of its services.
const DefaultServiceTimeout = 2 * time.Minute

const (
	lostServiceWait = 3 * time.Second
	shownLines      = 50 // lines of a service's output that are shown when it or the job fails
)

// serviceNetwork holds an attempt's private network and the services in it. For an attempt without a
// private network, it holds only the log.
type serviceNetwork struct {
	log      *sidelog.Log
	console  *executor.Console // may be nil
	network  *privatenet.Network
	names    []string    // of the services
	services []*service  // in start order: each service comes after those that it waits for
	checkout string      // on the host
	mounts   *HostMounts // may be nil
	shown    sync.Map    // the services whose output has been written to the log

	// life is the context of the services. It outlasts the attempt's context, since a job that is
	// stopped may need its services to clean up.
	life    context.Context
	stop    context.CancelFunc
	running sync.WaitGroup
}

// service is the state of one service, from the preparation of its container to its end.
type service struct {
	name   string
	after  []*service // services that must be ready before this one starts, directly or through others
	output *sidelog.Tail

	startup                    // how far the service has come: prepared, started or ready
	image         string       // NAME@DIGEST; valid once prepared
	ports         []uint32     // the TCP ports that must answer; valid once prepared
	listProcesses func() []int // returns the host's ids of its processes; valid once started

	awaited       atomic.Uint32 // the port that has not answered yet
	isAtInterface atomic.Bool   // valid once ready: a port answers only at the address of eth0
	loopbackPorts []uint32      // valid once ready: the ports that answer only at 127.0.0.1
	foreignPorts  []uint32      // valid once ready: the ports on which another service answers

	ended  chan struct{}
	err    error // describes the service's end, even a successful one; set before ended is closed
	isDone bool  // valid once ended: the service has no port and exited with 0, which is not a failure
}

// openServiceNetwork makes the network that an attempt gets, and starts its services. They last until the last command
// in the attempt's directory has ended. The result is valid even after an error.
func (e *Executor) openServiceNetwork(
	ctx context.Context,
	a *jobdir.Attempt,
	network string,
	images jobImages,
	out io.Writer,
) (s *serviceNetwork, err error) {
	s = &serviceNetwork{log: sidelog.New(out), console: a.Task.Console, checkout: a.Checkout()}
	if a.SharesDirectory() {
		// This command runs in the workspace of another running job, and uses that job's network and services.
		// That job has stored them with SetKindState below, since only jobs of one kind share a directory.
		lent, _ := a.KindState().(*serviceNetwork)
		s.network = lent.network
		s.names = lent.names
		s.services = lent.services
		s.life = lent.life
		return s, nil
	}

	s.life, s.stop = context.WithCancel(context.WithoutCancel(ctx))
	s.mounts = e.cfg.HostMounts
	a.SetKindState(s)
	a.DeferCleanup(s.stopServices)
	if !e.cfg.Networks.IsPrivate(network) {
		return s, nil
	}
	if network == spec.HostNetwork {
		s.log.Note(privatenet.ReplacedNote)
	}
	if s.network, err = e.cfg.Networks.Open(ctx, s.log.Note); err != nil {
		return s, err
	}
	ordered, err := jobkind.OrderServices(a.Task.Spec.GetServices())
	if err != nil {
		return s, jobfault.Failed("%s", err)
	}
	for _, wanted := range ordered {
		s.names = append(s.names, wanted.GetName())
	}
	for _, wanted := range ordered {
		// Start the services one after another, so that the messages about their images do not mix.
		if err := s.startService(ctx, e.cfg.Engine, wanted, images.newRequest(wanted.GetImage())); err != nil {
			return s, err
		}
	}
	return s, nil
}

// joinNetwork describes the network to a container that starts when the given services are ready. It returns nil
// if the attempt has no private network.
func (s *serviceNetwork) joinNetwork(ready []*service) *container.JoinedNetwork {
	if s.network == nil {
		return nil
	}
	join := container.JoinPrivate(s.network, s.names...)
	for _, v := range ready {
		// A service's name leads to 127.0.0.1, unless the service answers only at the address of eth0.
		if v.isAtInterface.Load() {
			join.Hosts = strings.Replace(join.Hosts, "127.0.0.1 "+v.name+"\n", privatenet.InterfaceAddress()+" "+v.name+"\n", 1)
		}
	}
	return join
}

// warnUser writes a warning to the log, and also to the console, whose user does not see the log.
func (s *serviceNetwork) warnUser(text string) {
	s.log.Note("[warning: " + text + "]")
	s.console.ShowNotice("warning: " + text)
}

// stopServices kills the services, whose files nobody keeps, and removes the network.
func (s *serviceNetwork) stopServices() {
	s.stop()
	s.running.Wait()
	if s.network != nil {
		s.network.Close()
	}
}

// showServiceOutput adds each service's last output to the log of a failed job, unless the log has
// it already.
func (s *serviceNetwork) showServiceOutput() {
	for _, v := range s.services {
		if v.hasReached(serviceStarted) && !s.isShown(v) {
			s.logOutput(v, "service "+v.name+" ran until the job ended")
		}
	}
}

// startService starts a service in the background. It returns once the service's container is
// prepared, at which point the service may still be waiting for others.
func (s *serviceNetwork) startService(ctx context.Context, containers Engine, wanted *pb.Service, r engine.ImageRequest) error {
	v := &service{name: wanted.GetName(), output: sidelog.NewTail(shownLines), ended: make(chan struct{})}
	for _, other := range s.services {
		if slices.Contains(wanted.GetAfter(), other.name) {
			v.after = append(append(v.after, other), other.after...)
		}
	}
	s.log.Note(fmt.Sprintf("[starting service %s]", v.name))
	s.running.Go(func() {
		defer close(v.ended)
		exit, err := s.runService(containers, r, wanted, v)
		hasSucceeded := err == nil && exit.Code == 0 && !exit.HadMemoryKill()
		v.isDone = hasSucceeded && len(v.ports) == 0
		// v.err is never nil. err is nil if the service's program has run and exited, with any code.
		if v.err = v.explainEnd(exit, err); err == nil {
			// The service has exited by itself. Log that, even if the job has ended since.
			s.logOutput(v, v.err)
		} else if s.life.Err() == nil {
			s.log.Note(fmt.Sprintf("[%v]", v.err))
		}
	})
	select {
	case <-v.whenReached(servicePrepared):
		s.services = append(s.services, v)
		s.running.Go(func() { s.probeService(v) })
		return nil
	case <-v.ended:
		return v.err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// runService runs a service in a new container, until it ends or stopServices is called.
func (s *serviceNetwork) runService(
	containers Engine,
	r engine.ImageRequest,
	wanted *pb.Service,
	v *service,
) (exit container.Exit, err error) {
	c, err := containers.Prepare(s.life, r, s.log)
	if err != nil {
		return exit, err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	entry, err := c.FindEntry(s.life)
	if err != nil {
		return exit, err
	}
	env := c.Environment(jobdir.FormatVariables(wanted.GetEnv()), []string{"HOSTNAME=" + container.Hostname})
	var once sync.Once
	command := container.Command{
		Argv:    wanted.GetArgs(),
		Env:     bypassProxy(env, s.names),
		Options: r.Options,
		OnStart: func(listProcesses func() []int) {
			once.Do(func() { v.listProcesses = listProcesses; v.enterState(serviceStarted) })
		},
	}
	v.image = c.Name
	v.ports = wanted.GetPorts()
	if len(v.ports) == 0 {
		v.ports, err = listExposedPorts(entry)
	}
	if err = cmp.Or(err, s.checkPortsAreFree(v), applyEntry(c.Root(), entry, &command)); err != nil {
		return exit, err
	}
	if err := copyServiceFiles(s.life, s.checkout, c.Root(), wanted.GetFiles(), command.User); err != nil {
		return exit, err
	}
	if len(v.ports) > 0 {
		v.awaited.Store(v.ports[0])
	}
	v.enterState(servicePrepared)
	for _, other := range v.after {
		select {
		case <-other.whenReached(serviceReady):
		case <-s.life.Done(): // If the other service fails, the attempt fails too, and calls stopServices.
			return exit, context.Cause(s.life)
		}
	}
	if command.Binds, err = s.mounts.listBinds(s.life); err != nil {
		return exit, err
	}
	command.Join = s.joinNetwork(v.after)
	return c.Run(s.life, command, v.output)
}

func (s *serviceNetwork) checkPortsAreFree(v *service) error {
	for _, other := range s.services {
		for _, port := range v.ports {
			if slices.Contains(other.ports, port) {
				return jobfault.Failed("service %s has port %d too, and they share one network: "+
					"move one to another port with --service-env or --service-arg, and name it with --service-port", other.name, port)
			}
		}
	}
	return nil
}

// explainEnd says why a service has ended by itself. That is the job's fault unless the worker has failed.
func (svc *service) explainEnd(exit container.Exit, err error) error {
	if _, isFailure := errors.AsType[*jobfault.Failure](err); isFailure {
		return jobfault.Failed("service %s cannot start: %s", svc.name, err)
	}
	switch {
	case err != nil:
		return fmt.Errorf("run service %s: %w", svc.name, err)
	case exit.HadMemoryKill():
		return exit.DescribeMemoryKill("service " + svc.name)
	case exit.DiskFull != "":
		return jobfault.Failed("service %s exited with code %d; %s", svc.name, exit.Code, exit.DiskFull)
	}
	return jobfault.Failed("service %s exited with code %d", svc.name, exit.Code)
}

// logOutput writes to the job's log what has happened to a service, and its last output.
func (s *serviceNetwork) logOutput(v *service, what any) {
	s.shown.Store(v, true)
	s.log.Note(v.describeWithOutput(what))
}

func (s *serviceNetwork) isShown(v *service) bool {
	_, isShown := s.shown.Load(v)
	return isShown
}

// describeWithOutput returns the lines for logOutput.
func (svc *service) describeWithOutput(what any) string {
	output := svc.output.String()
	if output == "" {
		return fmt.Sprintf("[%v; it has printed nothing]", what)
	}
	return fmt.Sprintf("[%v; its last output follows]%s", what, strings.ReplaceAll("\n"+output, "\n", "\n"+svc.name+" | "))
}

// hasShownOutput reports whether the log has output of a service.
func (s *serviceNetwork) hasShownOutput() bool {
	return slices.ContainsFunc(s.services, func(v *service) bool { return s.isShown(v) && v.output.String() != "" })
}

// findEnded returns the error of the first service that has ended unexpectedly. It returns nil if
// all services are running or have finished their work.
func (s *serviceNetwork) findEnded() error {
	for _, v := range s.services {
		if syncs.IsClosed(v.ended) && !v.isDone {
			return v.err
		}
	}
	return nil
}

// addLostService notes in a failed job's outcome that a service has stopped, if one has. A job
// often fails before the service's container has ended, so it first waits briefly for services that
// no longer answer.
func (s *serviceNetwork) addLostService(ctx context.Context, o *pb.Outcome) {
	ctx, cancel := context.WithTimeout(ctx, lostServiceWait)
	defer cancel()
	for _, v := range s.services {
		if len(v.ports) > 0 && !s.isListening(ctx, v.ports[0]) {
			select {
			case <-v.ended:
			case <-ctx.Done():
			}
		}
	}
	ended := s.findEnded()
	if ended != nil {
		o.Message += "; before that, " + ended.Error()
	}
	if failure, ok := errors.AsType[*jobfault.Failure](ended); ok {
		o.MemoryKill = cmp.Or(o.MemoryKill, failure.MemoryKill)
	}
}

// listImages returns the services' images, as NAME@DIGEST.
func (s *serviceNetwork) listImages() (images []string) {
	for _, v := range s.services {
		if v.image != "" {
			images = append(images, v.image)
		}
	}
	return images
}
