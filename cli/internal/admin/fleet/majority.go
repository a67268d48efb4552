package fleet

import (
	"context"
	"fmt"
	"strings"

	"github.com/weirbuild/weir/cli/internal/admin/health"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/protocol/statustext"
)

// describeLostMajority says what to do if most voters do not answer. Otherwise it returns "".
func describeLostMajority(ctx context.Context, e *cmdenv.Env, cl health.Cluster) string {
	all, err := health.StatusOfNodes(ctx, e, cl)
	if err != nil { // Without the nodes' status there is no advice to give.
		return ""
	}
	voters, missing := health.FindMissingVoters(all)
	if voters == 0 || voters-len(missing) > voters/2 {
		return ""
	}
	return fmt.Sprintf("The cluster has no majority without %s.\n"+
		"Start these nodes with their data: until then, none can be added or removed.\n"+
		"If their data is lost for good, run `weir server recover` on the nodes that are\n"+
		"left, as docs/operate/recover.md says.", ui.Clean(ui.AbbreviateNames(missing)))
}

// withMajorityAdvice appends the advice from describeLostMajority to a command's error, unless the
// error already has such advice.
func withMajorityAdvice(ctx context.Context, e *cmdenv.Env, cl health.Cluster, err error) error {
	if err == nil || ctx.Err() != nil || strings.Contains(err.Error(), statustext.RecoverCommand) {
		return err
	}
	advice := describeLostMajority(ctx, e, cl)
	if advice == "" {
		return err
	}
	return cmdenv.WithExitCode(cmdenv.ExitCode(err), fmt.Errorf("%s\n\n%s", cmdenv.ErrorMessage(err), advice))
}
