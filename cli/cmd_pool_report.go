package cli

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/admin/poolreport"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

func newPoolReport(e *cmdenv.Env) *cobra.Command {
	var since time.Duration
	c := &cobra.Command{
		Use: "report NAME", Short: "Show who used a pool, how long jobs waited, and what is slow or flaky",
		Long: "Show who used how much of a pool, the slots in use and the waits by hour, the job names that take most time and memory or " +
			"are flaky, and whether a worker fails more often or is slower than the others.\n\n" +
			"The report is computed from the jobs that the pool still keeps, and says which period those cover. " +
			"With a submit capability, it covers " +
			"only that client's jobs and those shared with it. " +
			"A period of more than two days is shown by hour of the day. JSON has every hour, and more names.",
		Example: "  weir pool report linux\n  weir pool report linux --since 24h -o json=v2",
		Args:    cobra.ExactArgs(1), ValidArgsFunction: completePools(e),
		RunE: func(c *cobra.Command, args []string) error {
			if since < time.Millisecond {
				return cmdenv.UsageError("--since %v: want a time above 0, e.g. 24h", since)
			}
			req := &pb.ReportPoolRequest{
				Pool:             args[0],
				MaxAgeMs:         since.Milliseconds(),
				UtcOffsetMinutes: poolreport.UTCOffsetMinutes(e.Now()),
				Stale:            e.Stale,
			}
			return e.WithClientAndPrinter(func(cl *client.Client, out ui.Printer) error {
				r, err := poolreport.Read(c.Context(), cl.Jobs(), req)
				return cmdenv.PrintReply(out, r.PoolReport, err, r.Print)
			})
		},
	}
	c.Flags().DurationVar(&since, "since", 7*24*time.Hour, "cover this much `time` until now, at most 366d")
	c.Flags().Lookup("since").DefValue = "7d"
	e.AddOutputFlag(c, &pb.PoolReport{})
	e.AddStaleFlag(c)
	return c
}
