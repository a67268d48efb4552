package cli

import (
	"cmp"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/proto/pb"
)

func newRun(e *env) *cobra.Command {
	var o submitOptions
	c := &cobra.Command{
		Use:   "run [flags] [-- COMMAND [ARG...]]",
		Short: "Run a build on your working tree, with uncommitted changes",
		Long: "Make a clean build of your git working tree on a worker, as CI would. Files that git ignores are not sent. A " +
			"command gets a short .git, unless you give --include-git=false. The artifacts arrive where a local command would have left them, but never replace a file that you have edited meanwhile.\n\n" +
			"Defaults come from $" + poolEnv + " and from the repository's " + projectFile + ", which may set pool, image, " +
			"user, network, env, cache, cache-key, artifact, download, timeout, label, memory, cpu, include-git, " + strings.Join(serviceFlags[:], ", ") + " (see docs/files.md). " +
			"An empty --image, --label, --cache or --artifact switches off the file's value.",
		Example: "  weir run -- make test\n" +
			"  weir run --image golang:1.26 --network private --cache /go/pkg/mod \\\n" +
			"    --artifact bin/app -- go build -o bin/app .",
		RunE: func(c *cobra.Command, args []string) error {
			if err := o.useWorkingTree(e, c.Flags()); err != nil {
				return err
			}
			o.files.prefersGit = o.kindOptions.RunsCommand() && !c.Flags().Changed("include-git")
			return runSubmit(c, e, o, args)
		},
	}
	o.addToCommand(c, e, everydayTitle, "pool image env cache artifact service keep-failed timeout")
	c.Flag("ref").Usage = "`branch` or tag that lists show (default: from --ci, or the current branch)"
	return c
}

// workingTree is the repository in which weir run was started. Its directories are relative to top,
// with slashes.
type workingTree struct {
	top     string
	current string
	jobDir  string // the job's working directory
}

// findWorkingTree looks for the nearest .git, as git does.
func findWorkingTree() (*workingTree, error) {
	start, err := os.Getwd()
	if err == nil {
		start, err = filepath.EvalSymlinks(start)
	}
	if err != nil {
		return nil, usageError("find the current directory: %w", err)
	}
	for top, current := start, "."; ; top, current = filepath.Dir(top), path.Join(filepath.Base(top), current) {
		if _, err := os.Lstat(filepath.Join(top, ".git")); err == nil {
			if err := checkInTree(filepath.FromSlash(current)); err != nil {
				return nil, usageError("cannot run a build in %s: %w", start, err)
			}
			return &workingTree{top: top, current: current, jobDir: "."}, nil
		}
		if top == filepath.Dir(top) {
			return nil, usageError("%s is not in a git repository: to send this directory anyway, use `weir submit --upload .`", start)
		}
	}
}

// useWorkingTree turns the options into those of a submit that uploads the working tree.
func (o *submitOptions) useWorkingTree(e *env, f *pflag.FlagSet) error {
	tree, err := findWorkingTree()
	if err != nil {
		return err
	}
	o.files.tree, o.files.upload = tree, tree.top
	project, err := tree.readProject(e)
	if err != nil {
		return err
	}
	o.pool = cmp.Or(o.pool, os.Getenv(poolEnv), project.pool)
	if o.pool == "" {
		return usageError("no pool: give --pool, set %s, or write \"pool: NAME\" into %s", poolEnv, filepath.Join(tree.top, projectFile))
	}
	if !f.Changed("timeout") {
		o.timeout = project.timeout
	}
	if !f.Changed("download") && project.download != "" {
		o.files.download = destination{dir: project.download, within: tree.top}
	}
	if err := project.applyToJob(f, o.kindOptions.TakesLimits()); err != nil {
		return err
	}
	if o.kindOptions.RunsCommand() {
		if err := project.applyToCommand(f); err != nil {
			return err
		}
	}
	isEmpty := func(text string) bool { return text == "" }
	o.files.artifacts, o.files.caches = slices.DeleteFunc(o.files.artifacts, isEmpty), slices.DeleteFunc(o.files.caches, isEmpty)
	o.labels = slices.DeleteFunc(o.labels, isEmpty)
	return nil
}

// placeJob makes the spec's paths, which the user gave relative to the current directory, relative
// to the tree. OBuilder and custom jobs have none, and start at the top.
func (t *workingTree) placeJob(spec *pb.JobSpec) error {
	var dir *string
	switch kind := spec.Kind.(type) {
	case *pb.JobSpec_Command:
		dir = &kind.Command.Dir
	case *pb.JobSpec_Sandbox:
		dir = &kind.Sandbox.Command.Dir
	case *pb.JobSpec_Docker:
		dir = &kind.Docker.Dir
		if file, ok := kind.Docker.Dockerfile.(*pb.DockerJob_Path); ok && file.Path != "" {
			if err := t.resolvePath("--dockerfile", &file.Path); err != nil {
				return err
			}
		}
	default:
		return nil
	}
	err := t.resolvePath("--dir", dir)
	t.jobDir = *dir
	if *dir == "." {
		*dir = ""
	}
	return err
}

func (t *workingTree) resolvePath(flag string, name *string) error {
	inTree := path.Join(t.current, filepath.ToSlash(*name))
	if filepath.IsAbs(*name) || !filepath.IsLocal(inTree) {
		return usageError("%s %q: give a relative path that stays in the working tree, %s", flag, *name, t.top)
	}
	*name = inTree
	return nil
}
