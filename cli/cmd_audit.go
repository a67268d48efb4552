package cli

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// auditOptions holds the flags of weir audit.
type auditOptions struct {
	since  time.Duration
	limit  uint32
	follow bool
}

const (
	auditPageSize     = 500
	auditPollInterval = time.Second
)

func newAudit(e *cmdenv.Env) *cobra.Command {
	var o auditOptions
	c := &cobra.Command{
		Use: "audit", Short: "Show who changed what, when and from where",
		Long: "Show administrative changes, oldest first: changes to pools, workers, clients, capabilities and nodes, " +
			"evictions, and jobs that were submitted or cancelled for someone else. The cluster keeps the newest 10,000 " +
			"changes. Refused requests are in the nodes' logs. With -o json=v2, each change is a JSON object on one line.",
		Example: "  weir audit --since 24h\n  weir audit -f -o json=v2",
		Args:    cobra.NoArgs,
		RunE:    func(c *cobra.Command, _ []string) error { return o.run(c.Context(), e) },
	}
	e.AddClientFlags(c)
	e.AddOutputFlag(c, &pb.Change{})
	e.AddStaleFlag(c)
	c.Flags().DurationVar(&o.since, "since", 0, "show all changes of this `time`, e.g. 24h (default: the newest --limit)")
	c.Flags().Uint32VarP(&o.limit, "limit", "n", 50, "`number` of changes to show without --since, at most 1000")
	c.Flags().BoolVarP(&o.follow, "follow", "f", false, "keep running and show new changes")
	return c
}

func (o *auditOptions) run(ctx context.Context, e *cmdenv.Env) error {
	if o.since < 0 || o.limit == 0 || o.limit > 1000 {
		return cmdenv.UsageError("give --since a time above 0, and --limit a number from 1 to 1000")
	}
	print, err := cmdenv.LinePrinter(e, changeLine)
	if err != nil {
		return err
	}
	return e.WithNotifyingClient(func(cl *client.Client) error {
		req := &pb.ListChangesRequest{Last: true, Limit: o.limit, Stale: e.Stale}
		if o.since > 0 {
			req = &pb.ListChangesRequest{SinceMs: e.Now().Add(-o.since).UnixMilli(), Limit: auditPageSize, Stale: e.Stale}
		}
		after, err := o.printChanges(ctx, e, cl, req, print)
		if err != nil || !o.follow {
			return err
		}
		cl = cl.RetryFor(cmdenv.OutageTimeout)
		return cmdenv.PollUntil(ctx, auditPollInterval, func() (bool, error) {
			after, err = o.printChanges(ctx, e, cl, &pb.ListChangesRequest{After: after, Limit: auditPageSize}, print)
			return false, err
		})
	})
}

// printChanges prints all pages of changes and returns the number of the last change.
func (o *auditOptions) printChanges(
	ctx context.Context, e *cmdenv.Env, cl *client.Client, req *pb.ListChangesRequest, print func(*pb.Change) error,
) (last uint64, err error) {
	last = req.After
	for {
		r, err := cl.Admin().ListChanges(ctx, req)
		if err != nil {
			return last, err
		}
		if req.After > 0 && r.Forgotten > req.After {
			e.PrintStatus("changes %d to %d are no longer kept", req.After+1, r.Forgotten)
		}
		for _, c := range r.Changes {
			if err := print(c); err != nil {
				return last, err
			}
			last = c.Number
		}
		req.After = r.NextAfter
		if req.After == 0 {
			return max(last, r.Forgotten), nil
		}
	}
}

func changeLine(c *pb.Change) string {
	who := c.Who
	if c.KnownAs != "" {
		who += " (" + c.KnownAs + ")"
	}
	what := c.Action
	if c.Pool != "" && c.Pool != c.Target {
		what += " " + c.Pool
	}
	line := []string{ui.FormatDateTime(c.AtMs), who, c.From, strings.TrimSpace(what + " " + c.Target)}
	if c.Detail != "" {
		line = append(line, "- "+ui.AuditDetail(c.Detail))
	}
	return ui.Clean(strings.Join(line, "  "))
}
