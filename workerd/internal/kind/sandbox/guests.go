//go:build linux

package sandbox

import (
	"context"

	"github.com/weirbuild/weir/internal/shellcmd"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/engine"
	"github.com/weirbuild/weir/workerd/supervise"
)

// serveGuests returns the function that runs a task's second processes in its container; nil if it has
// none. env has the variables of its command.
func serveGuests(t executor.Task, env engine.Environment) func(context.Context, container.RunGuest) {
	if t.Guests == nil {
		return nil
	}
	return func(ctx context.Context, run container.RunGuest) {
		t.ServeGuests(ctx, func(ctx context.Context, g executor.Guest) (*pb.Outcome, error) {
			argv := g.Argv
			if len(argv) == 0 {
				argv = shellcmd.Unix()
			}
			g.Console.ReportStart(Mount)
			exit, err := run(ctx, supervise.Guest{Argv: argv, Env: env.With(g.Console.Variables()...), Streams: g.Console.Streams()})
			if err != nil {
				return nil, err
			}
			return outcomeOf(exit, nil), nil
		})
	}
}
