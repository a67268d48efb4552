package cli

import (
	"cmp"
	"os"
	"time"

	"github.com/charmbracelet/x/term"
	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/admin/top"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/proto/client"
)

func newTop(e *cmdenv.Env) *cobra.Command {
	var o top.Options
	c := &cobra.Command{
		Use: "top", Short: "Watch pools, workers and queues live",
		Long: "Watch pools, workers and jobs live; with a submit capability, the pools, " +
			"your own jobs and those shared with you. Press q or Ctrl-C to quit. Rates are jobs per minute, measured over the " +
			"last minute. If the output is not a terminal, weir prints plain text, once or at every --interval.",
		Example: "  weir top --pool linux\n  weir top --interval 10s | tee load.txt",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if o.Interval < 0 || (o.Interval > 0 && o.Interval < 100*time.Millisecond) {
				return cmdenv.UsageError("--interval %v: at least 100ms", o.Interval)
			}
			return e.WithClient(func(cl *client.Client) error {
				out, ok := e.Stdout.(*os.File)
				if !ok || !term.IsTerminal(out.Fd()) {
					return top.Text(c.Context(), cl, o, e.Stdout)
				}
				o.Interval = cmp.Or(o.Interval, time.Second)
				return top.Live(c.Context(), cl, o, e.Stdin, e.Stdout)
			})
		},
	}
	e.AddClientFlags(c)
	c.Flags().StringVar(&o.Pool, "pool", "", "only this `pool`")
	c.Flags().DurationVar(&o.Interval, "interval", 0, "`time` between updates (default: 1s in a terminal, otherwise a single update)")
	_ = c.RegisterFlagCompletionFunc("pool", completePools(e))
	return c
}
