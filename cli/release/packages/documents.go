package packages

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// Documents lists the manual's pages and the examples in a checkout. Releases include them because
// the help and the README refer to them.
func Documents(ctx context.Context, checkout string) ([]string, error) {
	c := exec.CommandContext(ctx, "git", "ls-files", "-z", "--", "*.md", "docs/*.png", "examples")
	c.Dir = checkout
	out, err := c.Output()
	if err != nil {
		return nil, fmt.Errorf("list the documents of %s: %w", checkout, err)
	}
	return strings.Split(strings.TrimSuffix(string(out), "\x00"), "\x00"), nil
}

// copyDocuments copies the files that Documents lists into dir, under the same relative paths.
func (r Release) copyDocuments(ctx context.Context, dir string) error {
	names, err := Documents(ctx, r.Checkout)
	errs := []error{err}
	for _, name := range names {
		data, err := os.ReadFile(filepath.Join(r.Checkout, name))
		if err != nil {
			return err
		}
		to := filepath.Join(dir, name)
		errs = append(errs, os.MkdirAll(filepath.Dir(to), 0o755), os.WriteFile(to, data, Mode(filepath.Join(r.Checkout, name))))
	}
	return errors.Join(errs...)
}

// normalizeTimesAndModes gives all files in dir the release's date and standard modes. nfpm takes
// times and modes from the disk, so the clock and the umask would otherwise change the packages.
func (r Release) normalizeTimesAndModes(dir string) error {
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		return errors.Join(err, os.Chmod(path, Mode(path)), os.Chtimes(path, r.Date, r.Date))
	})
}

// Mode returns a world-readable mode for a file: 0755 if its owner may run it, 0644 otherwise.
func Mode(file string) os.FileMode {
	if info, err := os.Stat(file); err == nil && info.Mode()&0o100 != 0 {
		return 0o755
	}
	return 0o644
}
