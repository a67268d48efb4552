package cli

import (
	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/submit"
)

func newSubmit(e *cmdenv.Env) *cobra.Command {
	var o submit.Options
	c := &cobra.Command{
		Use:   "submit [flags] [-- COMMAND [ARG...]]",
		Short: "Submit a build and follow it until it finishes",
		Long: "Submit a build and follow it until it finishes. The build is a command after --, or what --obuilder, " +
			"--dockerfile or --kind names. A command runs on the worker, or in a container with --image. It starts in " +
			"the checkout of --repo or in a copy of --upload, with a minimal environment (see docs/jobs.md and docs/files.md).\n\n" +
			"The build's log goes to standard output, messages from weir go to standard error. Ctrl-C and SIGTERM cancel " +
			"the build; losing the connection does not.\n\n" + cmdenv.ExitHelp,
		Example: "  weir submit --pool linux -- make test\n\n" +
			"  export REPO=https://example.org/app.git\n" +
			"  weir submit --pool linux --repo $REPO --commit $SHA -- make\n" +
			"  weir submit --pool linux --upload . --cache '~/.cache' \\\n" +
			"    --artifact bin/app --download out -- make\n" +
			"  weir submit --pool linux --repo $REPO --commit $SHA --image golang:1.27 \\\n" +
			"    -- go vet ./...\n" +
			"  weir submit --pool linux --repo $REPO --commit $SHA --obuilder app.spec\n" +
			"  weir submit --pool linux --repo $REPO --commit $SHA --dockerfile Dockerfile \\\n" +
			"    --push registry.example.org/app:$SHA",
		RunE: func(c *cobra.Command, args []string) error { return submit.Submit(c, e, o, args) },
	}
	addJobFlags(c, e, &o, submit.InSubmit)
	return c
}

// addJobFlags adds the job flags to c, which is weir submit, run, exec or shell, and groups them in
// its help. The help lists the given sections first.
func addJobFlags(c *cobra.Command, e *cmdenv.Env, o *submit.Options, command submit.FlagUses, sections ...string) {
	setFlagSections(c, append(sections, o.AddFlags(c, e, command)...)...)
	_ = c.RegisterFlagCompletionFunc("pool", completePools(e))
}
