package command

import (
	"context"
	"errors"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/process/portrelay"
	"github.com/weirbuild/weir/workerd/supervise"
)

// serveGuests runs the task's second processes while its command runs.
func (a *attempt) serveGuests(ctx context.Context, run supervise.RunGuest) {
	a.Task.ServeGuests(ctx, func(ctx context.Context, g executor.Guest) (*pb.Outcome, error) {
		env := a.buildEnvironment(g.Console)
		argv, err := a.prepareGuest(g)
		if err != nil {
			return nil, err
		}
		g.Console.ReportStart(a.jobPath(a.Checkout()))
		exit, err := run(ctx, supervise.Guest{Argv: argv, Env: env, Streams: g.Console.Streams()})
		if fault, ok := errors.AsType[*supervise.StartError](err); ok {
			return outcomeOfFault(fault), nil
		} else if err != nil {
			return nil, err
		}
		return outcomeOf(exit), nil
	})
}

// prepareGuest returns a guest's command.
func (a *attempt) prepareGuest(g executor.Guest) ([]string, error) {
	switch {
	case len(g.Ports) > 0:
		a.warnOfSharedPorts(g.Console)
		program, err := portrelay.FindProgram()
		return portrelay.Arguments(program, g.Ports, nil), err
	case len(g.Argv) == 0:
		return defaultShell(), nil
	}
	return g.Argv, nil
}

func (a *attempt) warnOfSharedPorts(c *executor.Console) {
	if a.view.Network == "" {
		c.ShowNotice(portrelay.HostNetworkWarning)
	}
}
