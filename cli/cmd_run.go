package cli

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/submit"
	"github.com/weirbuild/weir/cli/internal/submit/treesync"
)

func newRun(e *cmdenv.Env) *cobra.Command {
	var o submit.Options
	c := &cobra.Command{
		Use:   "run [flags] [-- COMMAND [ARG...]]",
		Short: "Run a build on your working tree, with uncommitted changes",
		Long: "Make a clean build of your git working tree on a worker, as CI would. Files that git ignores are not sent. A " +
			"command gets a short .git, unless you give --include-git=false. " +
			"The artifacts arrive where a local command would have left them, " +
			"but never replace a file that you have edited meanwhile.\n\n" +
			"Defaults come from $" + submit.PoolEnv + " and from the repository's " + treesync.ProjectFile + ", which may set pool, image, " +
			"platform, user, network, env, prepare, cache, cache-key, artifact, download, timeout, label, " +
			"memory, cpu, include-git, " + strings.ReplaceAll(submit.ServiceFlags, " ", ", ") + " (see docs/files.md). " +
			"An empty --image, --platform, --prepare, --label, --cache or --artifact switches off the file's value.",
		Example: "  weir run -- make test\n" +
			"  weir run --dry-run\n" +
			"  weir run --image golang:1.27 --network private --cache /go/pkg/mod \\\n" +
			"    --artifact bin/app -- go build -o bin/app .",
		RunE: func(c *cobra.Command, args []string) error { return submit.Run(c, e, &o, args) },
	}
	addJobFlags(c, e, &o, submit.InRun, everydayTitle, "pool image env cache artifact service keep-failed timeout")
	c.Flag("ref").Usage = "`branch` or tag that lists show (default: from --ci, or the current branch)"
	return c
}
