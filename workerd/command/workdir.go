package command

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/weirbuild/weir/workerd/misconfig"
	"github.com/weirbuild/weir/workerd/supervise"
)

// attemptPrefix and the lease form the name of an attempt's directory.
const attemptPrefix = "attempt-"

// makeWorkDir makes the directory of all attempts. Other users may enter but not list it.
func makeWorkDir(dir string, user *supervise.User, hidden []string) (string, error) {
	if !filepath.IsAbs(dir) {
		return "", misconfig.Errorf("work directory %q is not absolute", dir)
	}
	if err := os.MkdirAll(dir, 0o711); err != nil {
		return "", misconfig.Path(fmt.Errorf("make work directory: %w", err))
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
	if err := os.Chmod(dir, 0o711); err != nil {
		return "", misconfig.Path(fmt.Errorf("open work directory to jobs: %w", err))
	}
	if err := user.Reaches(dir); err != nil {
		return "", misconfig.Errorf("work directory %s (--work-dir): %w", dir, err)
	}
	return dir, nil
}

// removeLeftovers removes the attempts of a worker that crashed. None of their processes have
// survived it.
func (e *Executor) removeLeftovers() error {
	entries, err := os.ReadDir(e.work)
	if err != nil {
		return fmt.Errorf("list work directory: %w", err)
	}
	for _, entry := range entries {
		if !strings.HasPrefix(entry.Name(), attemptPrefix) {
			continue
		}
		if err := removeAll(filepath.Join(e.work, entry.Name())); err != nil {
			return fmt.Errorf("remove what an earlier attempt left: %w", err)
		}
		e.log.Debug("removed an earlier attempt", "dir", entry.Name())
	}
	return nil
}

// handOver makes the job's user the owner of everything. The parent directory comes last, so
// that nobody can change files during the walk.
func (a *attempt) handOver() error {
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

// inside returns the job's working directory. Neither ".." nor a symbolic link may lead out of
// the checkout.
func inside(checkout, dir string) (string, error) {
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

// removeAll removes a directory, even if parts are read-only. It follows no symbolic links.
func removeAll(dir string) error {
	err := os.RemoveAll(dir)
	if err == nil || !errors.Is(err, fs.ErrPermission) {
		return err
	}
	if err := os.Chmod(dir, 0o700); err != nil {
		return err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	_ = fs.WalkDir(root.FS(), ".", func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() {
			_ = root.Chmod(path, 0o700) // if this fails, the removal fails with a better error
		}
		return nil
	})
	return os.RemoveAll(dir)
}
