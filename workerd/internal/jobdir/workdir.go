package jobdir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/workerd/internal/jobfiles"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/jobtree"
	"github.com/weirbuild/weir/workerd/internal/trash"
	"github.com/weirbuild/weir/workerd/misconfig"
)

// traverseOnlyMode lets the job user traverse a directory to its checkout without listing it. Every
// release has used this mode for its work directories.
const traverseOnlyMode = 0o711

var (
	// workLayout is the worker's --work-dir: attempts on the host, and an Area for each other kind.
	workLayout = owndir.Layout{
		Mode: traverseOnlyMode,
		Holds: func(path string) bool {
			return isAttempt(path) || isArea(path) || trash.IsTrash(path) || filepath.Base(path) == jobfiles.DirName
		},
		Shared: func(dir string) bool {
			return wasUsed(dir, func(path string) bool { return isAttempt(path) || isUsedArea(path) })
		},
	}
	areaLayout = owndir.Layout{
		Mode:   traverseOnlyMode,
		Holds:  func(path string) bool { return isAttempt(path) || trash.IsTrash(path) },
		Shared: func(dir string) bool { return wasUsed(dir, isAttempt) },
	}

	hasAttemptName = owndir.Named(`attempt-\d+`)
	hasAreaName    = owndir.Named(`docker|obuilder|sandbox`)
	// isWorkspaceAttempt matches the numbers that makeAttemptDir gives to workspaces. The checkout
	// of such an attempt may have any name.
	isWorkspaceAttempt = owndir.Named(`attempt-[4-8]\d{9}`)
	attemptLayout      = owndir.Layout{Holds: owndir.Named(`checkout|home|tmp|scratch-[a-z]+`)}
)

// ClaimWorkDir makes and marks a worker's work directory. It refuses one that is somebody else's.
func ClaimWorkDir(dir string) error { return explainWorkDir(workLayout.Claim(dir)) }

// prepareHostDir is like ClaimWorkDir, but leaves no mark. It returns the directory's real path.
func prepareHostDir(dir string, hidden []string) (string, error) {
	if !filepath.IsAbs(dir) {
		return "", misconfig.Errorf("work directory %q is not absolute", dir)
	}
	if err := explainWorkDir(workLayout.Prepare(dir)); err != nil {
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
	return dir, nil
}

// prepareArea makes the directory of an Area. It needs no mark, because it is inside the work
// directory and has nothing but attempts.
func prepareArea(dir string) error {
	if _, err := os.Readlink(dir); err == nil {
		return explainWorkDir(owndir.Refuse("%s is a symbolic link that weir did not make: remove it, or choose another directory", dir))
	}
	return explainWorkDir(areaLayout.Prepare(dir))
}

// restoreWorkDir makes the area's directory again if it is gone, as when an operator has deleted it
// to make room.
func (a *Area) restoreWorkDir() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if _, err := os.Lstat(a.WorkDir); !errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if a.use == Host {
		return ClaimWorkDir(a.WorkDir)
	}
	if err := owndir.Make(filepath.Dir(a.WorkDir), traverseOnlyMode); err != nil {
		return err
	}
	return prepareArea(a.WorkDir)
}

// RemoveAttempts removes the attempts that a worker left in a prepared directory when it
// crashed, and nothing else.
func RemoveAttempts(dir string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if hasAttemptName(e.Name()) {
			err = errors.Join(err, owndir.RemoveAll(filepath.Join(dir, e.Name())))
		}
	}
	return explainWorkDir(err)
}

func explainWorkDir(err error) error {
	if err == nil {
		return nil
	}
	return misconfig.Path(fmt.Errorf("prepare work directory (--work-dir): %w", err))
}

// isAttempt reports whether path is an attempt's directory, which may be half made or half
// removed. A job on the host can add files of its own beside its checkout.
func isAttempt(path string) bool {
	if !hasAttemptName(path) || !isDir(path) {
		return false
	}
	foreign, err := attemptLayout.Foreign(path)
	hasCheckout := isDir(filepath.Join(path, jobtree.CheckoutName)) || isWorkspaceAttempt(path)
	hasOnlyKnownNames := err == nil && len(foreign) == 0
	return hasOnlyKnownNames || (hasCheckout && isDir(filepath.Join(path, "home")))
}

// isArea reports whether path is an Area with nothing but attempts.
func isArea(path string) bool {
	if !hasAreaName(path) || !isDir(path) {
		return false
	}
	foreign, err := areaLayout.Foreign(path)
	return err == nil && len(foreign) == 0
}

// isUsedArea reports whether path is an Area that a worker has certainly made. The mode alone does
// not prove that: Docker gives it to its own directory.
func isUsedArea(path string) bool {
	if isArea(path) && hasTraverseOnlyMode(path) {
		return true
	}
	return hasAreaName(path) && isDir(path) && slices.ContainsFunc(listPaths(path), isAttempt)
}

// wasUsed reports whether dir is certainly a worker's directory. Its mode must show that, or proves
// must return true for one of its entries. In addition, every entry that RemoveAttempts would
// remove must really be an attempt.
func wasUsed(dir string, proves func(path string) bool) bool {
	paths := listPaths(dir)
	if slices.ContainsFunc(paths, func(path string) bool { return hasAttemptName(path) && !isAttempt(path) }) {
		return false
	}
	return hasTraverseOnlyMode(dir) || slices.ContainsFunc(paths, proves)
}

func listPaths(dir string) (paths []string) {
	entries, _ := os.ReadDir(dir) // an unreadable directory counts as empty
	for _, e := range entries {
		paths = append(paths, filepath.Join(dir, e.Name()))
	}
	return paths
}

func isDir(path string) bool {
	info, err := os.Lstat(path)
	return err == nil && info.IsDir()
}

func hasTraverseOnlyMode(dir string) bool {
	info, err := os.Stat(dir)
	return err == nil && info.Mode().Perm() == traverseOnlyMode
}
