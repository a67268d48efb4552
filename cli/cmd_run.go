package cli

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/submit/treesync"
)

func newRun(e *cmdenv.Env) *cobra.Command {
	var o submitOptions
	c := &cobra.Command{
		Use:   "run [flags] [-- COMMAND [ARG...]]",
		Short: "Run a build on your working tree, with uncommitted changes",
		Long: "Make a clean build of your git working tree on a worker, as CI would. Files that git ignores are not sent. A " +
			"command gets a short .git, unless you give --include-git=false. " +
			"The artifacts arrive where a local command would have left them, " +
			"but never replace a file that you have edited meanwhile.\n\n" +
			"Defaults come from $" + poolEnv + " and from the repository's " + treesync.ProjectFile + ", which may set pool, image, " +
			"platform, user, network, env, prepare, cache, cache-key, artifact, download, timeout, label, " +
			"memory, cpu, include-git, " + strings.ReplaceAll(serviceFlags, " ", ", ") + " (see docs/files.md). " +
			"An empty --image, --platform, --prepare, --label, --cache or --artifact switches off the file's value.",
		Example: "  weir run -- make test\n" +
			"  weir run --dry-run\n" +
			"  weir run --image golang:1.26 --network private --cache /go/pkg/mod \\\n" +
			"    --artifact bin/app -- go build -o bin/app .",
		RunE: func(c *cobra.Command, args []string) error {
			if err := o.useWorkingTree(e, c.Flags()); err != nil {
				return err
			}
			o.files.PrefersGit = o.kindOptions.RunsCommand() && !c.Flags().Changed("include-git")
			o.files.IsCheckout = o.ci != "none"
			if o.dryRun && len(args) == 0 && o.kindOptions.RunsCommand() {
				args = []string{"true"} // every command gets the same upload
			}
			return runSubmit(c, e, o, args)
		},
	}
	o.addFlags(c, e, inRun, everydayTitle, "pool image env cache artifact service keep-failed timeout")
	c.Flag("ref").Usage = "`branch` or tag that lists show (default: from --ci, or the current branch)"
	return c
}

// useWorkingTree sets the options to upload the current working tree, and applies the defaults from
// its project file.
func (o *submitOptions) useWorkingTree(e *cmdenv.Env, f *pflag.FlagSet) error {
	tree, err := treesync.FindWorkingTree()
	if err != nil {
		return err
	}
	o.files.Tree, o.files.Upload = tree, tree.Top
	project, err := readProject(tree, e)
	if err != nil {
		return err
	}
	o.pool = cmp.Or(o.pool, os.Getenv(poolEnv), project.options.pool)
	if o.pool == "" && !o.dryRun {
		return cmdenv.UsageError("no pool: give --pool, set %s, or write \"pool: NAME\" into %s", poolEnv, filepath.Join(tree.Top, treesync.ProjectFile))
	}
	if dir := project.options.files.Download.Dir; dir != "" && !f.Changed("download") {
		o.files.Download = treesync.Destination{Dir: dir, Within: tree.Top}
	}
	o.prepare.Dir = project.dir
	if err := project.applyKeys(f, o.kindOptions); err != nil {
		return err
	}
	isEmpty := func(text string) bool { return text == "" }
	o.files.Artifacts, o.files.Caches = slices.DeleteFunc(o.files.Artifacts, isEmpty), slices.DeleteFunc(o.files.Caches, isEmpty)
	if o.cacheBranch != "" && len(o.files.Caches) == 0 {
		o.files.CacheKey = "" // A CI step gives both flags, whether or not the project file has caches.
	}
	o.labels = slices.DeleteFunc(o.labels, isEmpty)
	return nil
}
