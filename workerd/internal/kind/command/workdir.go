package command

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/weirbuild/weir/workerd/internal/source"
	"github.com/weirbuild/weir/workerd/misconfig"
	"github.com/weirbuild/weir/workerd/supervise"
)

// attemptPrefix and a number form the name of an attempt's directory.
const attemptPrefix = "attempt-"

// makeWorkDir makes the directory of all attempts. Other users may enter but not list it.
func makeWorkDir(dir string, user *supervise.User, hidden []string) (string, error) {
	if !filepath.IsAbs(dir) {
		return "", misconfig.Errorf("work directory %q is not absolute", dir)
	}
	if err := source.PrepareWorkDir(dir); err != nil {
		return "", err
	}
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return "", fmt.Errorf("make work directory: %w", err)
	}
	for _, h := range hidden {
		if rel, err := filepath.Rel(h, dir); err == nil && filepath.IsLocal(rel) {
			return "", misconfig.Errorf("work directory %s is in %s, which jobs must not reach: choose another with --work-dir", dir, h)
		}
	}
	if err := user.CheckAccess(dir); err != nil {
		return "", misconfig.Errorf("work directory %s (--work-dir): %w", dir, err)
	}
	return dir, nil
}

// removeLeftovers removes the attempts of a worker that crashed. None of their processes have
// survived it.
func (e *Executor) removeLeftovers() error {
	return errors.Join(source.RemoveAttempts(e.work), e.trash.Resume(e.work))
}

// chownToJobUser makes the job's user the owner of the attempt's directory and all its files. The directory
// itself comes last, so that nobody can change files during the walk.
func (a *attempt) chownToJobUser() error {
	if a.user == nil {
		return nil
	}
	err := filepath.WalkDir(a.dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil || path == a.dir {
			return err
		}
		return os.Lchown(path, int(a.user.UID), int(a.user.GID))
	})
	if err == nil {
		err = os.Lchown(a.dir, int(a.user.UID), int(a.user.GID))
	}
	if err != nil {
		return fmt.Errorf("hand work directory to job user %q: %w", a.user.Name, err)
	}
	return nil
}

// findLinkHazard reports whether a job can make a hard link to a file that only the worker may read, which
// the worker would then pack. In a mount namespace, a job's directory is a mount that no link crosses.
func findLinkHazard(c Config, sysctl string) bool {
	protected, _ := os.ReadFile(sysctl) // a system that hides it is assumed to protect links
	return c.JobUser != nil && !c.Runner.Mode.HasNamespaces() && strings.TrimSpace(string(protected)) == "0"
}

// resolveWorkingDir returns the job's working directory. Neither ".." nor a symbolic link may lead out of
// the checkout.
func resolveWorkingDir(checkout, dir string) (string, error) {
	if dir == "" {
		return checkout, nil
	}
	if !filepath.IsLocal(dir) {
		return "", fmt.Errorf("working directory %q: use a path within the checkout", dir)
	}
	root, err := os.OpenRoot(checkout)
	if err != nil {
		return "", fmt.Errorf("working directory %q: %w", dir, err)
	}
	defer root.Close()
	info, err := root.Stat(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return "", fmt.Errorf("working directory %q does not exist in the checkout", dir)
	case err != nil:
		return "", fmt.Errorf("working directory %q is outside the checkout, or cannot be entered", dir)
	case !info.IsDir():
		return "", fmt.Errorf("working directory %q is not a directory", dir)
	}
	return filepath.Join(checkout, dir), nil
}
