package command

import (
	"context"
	"errors"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/supervise"
)

// serveGuests runs the task's second processes while its command runs.
func (a *attempt) serveGuests(ctx context.Context, run supervise.RunGuest) {
	a.Task.ServeGuests(ctx, func(ctx context.Context, g executor.Guest) (*pb.Outcome, error) {
		env := a.buildEnvironment(g.Console)
		argv := g.Argv
		if len(argv) == 0 {
			argv = defaultShell()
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
