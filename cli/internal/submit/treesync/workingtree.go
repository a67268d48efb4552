package treesync

import (
	"os"
	"path"
	"path/filepath"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/proto/pb"
)

// WorkingTree is the git working tree in which weir was started. Root is its root. The other
// directories are relative to Root, and use slashes.
type WorkingTree struct {
	Root    string
	Current string
	jobDir  string // the job's working directory
}

// FindWorkingTree looks for the nearest .git, as git does.
func FindWorkingTree() (*WorkingTree, error) {
	start, err := os.Getwd()
	if err == nil {
		start, err = filepath.EvalSymlinks(start)
	}
	if err != nil {
		return nil, cmdenv.UsageError("find the current directory: %w", err)
	}
	for treeRoot, current := start, "."; ; treeRoot, current = filepath.Dir(treeRoot), path.Join(filepath.Base(treeRoot), current) {
		if _, err := os.Lstat(filepath.Join(treeRoot, ".git")); err == nil {
			if err := CheckInTree(filepath.FromSlash(current)); err != nil {
				return nil, cmdenv.UsageError("cannot run a build in %s: %w", start, err)
			}
			return &WorkingTree{Root: treeRoot, Current: current, jobDir: "."}, nil
		}
		if treeRoot == filepath.Dir(treeRoot) {
			return nil, cmdenv.UsageError("%s is not in a git repository: to send this directory anyway, use `weir submit --upload .`", start)
		}
	}
}

// placeJob rewrites the spec's paths, which the user gave relative to the current directory, to be
// relative to the root of the tree. OBuilder and custom jobs have no such paths, and start at the
// root.
func (t *WorkingTree) placeJob(spec *pb.JobSpec) error {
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

func (t *WorkingTree) resolvePath(flag string, name *string) error {
	inTree := path.Join(t.Current, filepath.ToSlash(*name))
	if filepath.IsAbs(*name) || !filepath.IsLocal(inTree) {
		return cmdenv.UsageError("%s %q: give a relative path that stays in the working tree, %s", flag, *name, t.Root)
	}
	*name = inTree
	return nil
}

// ProjectFile is the name of the file with a repository's defaults for weir run and weir exec.
const ProjectFile = ".weir.yaml"
