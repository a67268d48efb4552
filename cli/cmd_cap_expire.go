package cli

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/text/duration"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// parseLifetime returns the ms of a duration, or 0 for "never". It refuses a duration of 0, which could mean either.
func parseLifetime(text string) (int64, error) {
	if text == "never" {
		return 0, nil
	}
	d, err := duration.Parse(text)
	if err != nil || d < time.Millisecond {
		return 0, cmdenv.UsageError("%q is no time until the expiry: give a positive duration such as 90d, or never", text)
	}
	return d.Milliseconds(), nil
}

func newCapExpire(e *cmdenv.Env) *cobra.Command {
	return &cobra.Command{
		Use: "expire ID DURATION|never", Short: "Change when a capability expires",
		Long: "Make a submit, read or operator capability expire after a duration from now, or never. " +
			"If it has expired already, the same file works again.",
		Example: "  weir cap expire cap-9 30d",
		Args:    cobra.ExactArgs(2),
		RunE: func(c *cobra.Command, args []string) error {
			ms, err := parseLifetime(args[1])
			if err != nil {
				return err
			}
			return e.WithClient(func(cl *client.Client) error {
				reply, err := cl.Admin().ExpireCapability(c.Context(), &pb.ExpireCapabilityRequest{Id: args[0], ValidForMs: ms})
				if at := reply.GetCapability().GetExpiresMs(); at != 0 {
					return e.ReportSuccess(err, "capability %s expires at %s", args[0], time.UnixMilli(at).UTC().Format(time.RFC3339))
				}
				return e.ReportSuccess(err, "capability %s never expires", args[0])
			})
		},
	}
}

func formatDate(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.DateOnly) }

func describeExpiry(k *pb.Capability) string {
	if k.ExpiresMs == 0 {
		return "never"
	}
	return formatDate(k.ExpiresMs)
}

// describeLastUse never says "never", since nobody knows of the uses before the cluster recorded them.
func describeLastUse(k *pb.Capability, list *pb.ListCapabilitiesReply) string {
	switch {
	case k.UsedMs != 0:
		return ui.Short(time.Duration(max(list.NowMs-k.UsedMs, 0))*time.Millisecond) + " ago"
	case list.UsesSinceMs == 0:
		return "unknown"
	}
	return "not since " + formatDate(max(list.UsesSinceMs, k.CreatedMs))
}
