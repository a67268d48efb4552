//go:build linux

package sandbox

import (
	"context"
	"net/netip"

	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/internal/protocol/shellcmd"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/engine"
	"github.com/weirbuild/weir/workerd/internal/container/privatenet"
	"github.com/weirbuild/weir/workerd/internal/process/portrelay"
	"github.com/weirbuild/weir/workerd/supervise"
)

// serveGuests returns the function that runs a task's second processes in its container; nil if it has
// none. env has the variables of its command.
func (s *serviceNetwork) serveGuests(t executor.Task, env engine.Environment) func(context.Context, container.RunGuest) {
	if t.Guests == nil {
		return nil
	}
	return func(ctx context.Context, run container.RunGuest) {
		t.ServeGuests(ctx, func(ctx context.Context, g executor.Guest) (*pb.Outcome, error) {
			argv := s.prepareGuest(t, g)
			g.Console.ReportStart(Mount)
			exit, err := run(ctx, supervise.Guest{Argv: argv, Env: env.With(g.Console.Variables()...), Streams: g.Console.Streams()})
			if err != nil {
				return nil, err
			}
			return outcomeOf(exit, nil), nil
		})
	}
}

// prepareGuest returns a guest's command.
func (s *serviceNetwork) prepareGuest(t executor.Task, g executor.Guest) []string {
	switch {
	case len(g.Ports) > 0:
		s.warnOfSharedPorts(t, g.Console)
		return portrelay.Arguments(container.OwnProgram, g.Ports, s.findPortsAtInterface())
	case len(g.Argv) == 0:
		return shellcmd.Unix()
	}
	return g.Argv
}

// findPortsAtInterface returns the ports of the services that do not listen on the loopback interface, with their address.
func (s *serviceNetwork) findPortsAtInterface() map[uint32]netip.Addr {
	found := map[uint32]netip.Addr{}
	for _, v := range s.services {
		if v.isAtInterface.Load() {
			for _, port := range v.ports {
				found[port] = netip.MustParseAddr(privatenet.InterfaceAddress())
			}
		}
	}
	return found
}

func (s *serviceNetwork) warnOfSharedPorts(t executor.Task, c *executor.Console) {
	if s.network == nil && t.Spec.GetSandbox().GetNetwork() == spec.HostNetwork {
		c.ShowNotice(portrelay.HostNetworkWarning)
	}
}
