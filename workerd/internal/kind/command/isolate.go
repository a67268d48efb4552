package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/isolation"
	"github.com/weirbuild/weir/workerd/supervise"
)

// Isolation says how jobs are kept apart. The zero value shares everything that is not hidden.
type Isolation struct {
	Tmp    bool               // each job has its own temporaryDirs
	Locks  bool               // that includes lockDir
	IPC    bool               // each job has its own System V objects and message queues
	UIDs   isolation.UIDRange // each job has its own user from this range; empty: all run as the job user
	Shared []string           // temporaryDirs, or paths below them, that all jobs still see

	HidesDaemons bool // jobs cannot reach daemonDirs
}

// lockDir is where programs take locks that hold for the whole machine.
const lockDir = "/run/lock"

// temporaryDirs are the directories that every user may write to.
var temporaryDirs = []struct {
	path   string
	onDisk string // name of the job's own directory on disk; empty: use a tmpfs
}{{"/tmp", "tmp"}, {"/var/tmp", "var-tmp"}, {"/dev/shm", ""}, {lockDir, ""}}

// isolateView adds the worker's protections to the view of the attempt's program. The files that they need
// are in the attempt's directory, and are removed with it.
func (a *attempt) isolateView(view *supervise.View, env []string, out io.Writer) error {
	shared := a.isolation.FindSharedPaths()
	for _, why := range shared.Missing {
		fmt.Fprintf(out, "Warning: %v\n", why)
	}
	view.PrivateIPC = a.isolation.IPC
	if a.isolation.HidesDaemons {
		if err := hideDaemons(view, "/"); err != nil {
			return fmt.Errorf("hide the machine's daemons from the job: %w", err)
		}
	}
	if !a.isolation.Tmp && !a.hasOwnUser() {
		return nil
	}
	dir := filepath.Join(a.OwnDir, "isolation")
	err := makeDirWithMode(dir, 0o755)
	if err == nil && a.isolation.Tmp {
		err = a.addTemporaryDirs(view, dir, env, shared)
	}
	if err == nil && a.hasOwnUser() {
		err = a.addAccount(view, dir)
	}
	if err != nil {
		return fmt.Errorf("isolate the job: %w", err)
	}
	return nil
}

// runKeepingMounts is runToOutcome for a program whose view is used again afterwards. It fails the
// job if the program has replaced the source of a mount. Those sources are in the job's directory,
// so a program could replace one with a link, and the supervisor would then mount the link's
// target.
func (a *attempt) runKeepingMounts(ctx context.Context, command supervise.Command, out io.Writer) (*pb.Outcome, error) {
	before := map[string]fs.FileInfo{}
	for _, m := range a.view.Mounts {
		if !isBelowAny(m.Source, []string{a.Dir}) {
			continue
		}
		info, err := os.Lstat(m.Source)
		if err != nil {
			return nil, err
		}
		before[m.Source] = info
	}
	outcome, err := a.runToOutcome(ctx, command, out)
	if err != nil {
		return nil, err
	}
	for source, was := range before {
		now, err := os.Lstat(source)
		if err != nil || !os.SameFile(was, now) || now.Mode() != was.Mode() {
			// Compare the mode too: a new link may reuse the inode of a deleted file.
			return executor.Failed("it has moved or replaced %s, which is the worker's", a.jobPath(source)), nil
		}
	}
	return outcome, nil
}

// makeDirWithMode makes a directory with exactly this mode, whatever the umask.
func makeDirWithMode(dir string, mode fs.FileMode) error {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	return os.Chmod(dir, mode)
}

// addTemporaryDirs covers each temporary directory with one of the job's own, unless the directory itself is
// shared. It then lists what the job must still see: the shared paths, the work directory, its secrets, and
// its program if a covered directory would hide that.
func (a *attempt) addTemporaryDirs(view *supervise.View, dir string, env []string, paths SharedPaths) error {
	var covered, sharedTargets []string
	for _, path := range paths.visible {
		if target, err := filepath.EvalSymlinks(path); err == nil {
			sharedTargets = append(sharedTargets, target)
		}
	}
	for _, tmp := range temporaryDirs {
		if tmp.path == lockDir && !a.isolation.Locks {
			continue
		}
		target, err := filepath.EvalSymlinks(tmp.path)
		if errors.Is(err, fs.ErrNotExist) || slices.Contains(covered, target) || slices.Contains(sharedTargets, target) {
			continue
		}
		mount := supervise.Mount{Target: target}
		if err == nil && tmp.onDisk != "" {
			mount.Source = filepath.Join(dir, tmp.onDisk)
			err = makeDirWithMode(mount.Source, 0o777|fs.ModeSticky)
		}
		if err != nil {
			return err
		}
		view.Mounts = append(view.Mounts, mount)
		covered = append(covered, target)
	}
	view.Shared = slices.Concat(view.Shared, paths.visible, []string{a.area.WorkDir})
	if len(a.Task.Secrets) > 0 && a.area.Secrets != nil {
		view.Shared = append(view.Shared, a.area.Secrets.Dir())
	}
	// Jobs can replace what is in a shared path with a link, so the supervisor must mount nothing from there.
	shared := slices.Concat(view.Shared, sharedTargets)
	for _, file := range a.findProgramFiles(env) {
		if isBelowAny(file, covered) && !isBelowAny(file, shared) {
			view.Shared = append(view.Shared, file)
		}
	}
	return nil
}

// findProgramFiles returns the paths on the host under which the job's user could run its program.
func (a *attempt) findProgramFiles(env []string) (files []string) {
	name := a.program.Argv[0]
	// Clean the path before checking it, not after: following a link, ".." leads elsewhere.
	candidates := []string{filepath.Clean(name)}
	if !strings.Contains(name, "/") {
		for _, dir := range listSearchPath(env) {
			candidates = append(candidates, filepath.Join(dir, name))
		}
	}
	for _, path := range candidates {
		if !filepath.IsAbs(path) {
			continue
		}
		target, err := filepath.EvalSymlinks(path)
		if err != nil || isBelowAny(target, a.area.Hide) {
			continue
		}
		info, err := os.Stat(target)
		isProgram := err == nil && info.Mode().IsRegular() && info.Mode()&0o111 != 0
		if isProgram && cmp.Or(a.User.CheckAccess(path), a.User.CheckAccess(target)) == nil {
			files = append(files, path, target)
		}
	}
	return files
}

// isBelowAny reports whether path is one of dirs, or is in one.
func isBelowAny(path string, dirs []string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool {
		rel, err := filepath.Rel(dir, path)
		return err == nil && filepath.IsLocal(rel)
	})
}
