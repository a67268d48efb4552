package secretdir

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/weirbuild/weir/internal/sys/osfile"
)

// Somebody may empty BaseDir under a running worker, as logind does when the worker's user logs out. That also
// removes the mounts that hide the area from running jobs, so these jobs would see the secrets in a new one.
// The area is therefore made again only when they have ended.

// relockTimeout is short, since Restore is called for each status of the worker.
const relockTimeout = 200 * time.Millisecond

// Restore makes the area again if it was deleted. Its error says why the area cannot be used now.
func (a *Area) Restore() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.restoreLocked()
}

// BeginHiding is Restore for an attempt that must not see the rest of the area. The caller must call end once
// the attempt's processes have ended.
func (a *Area) BeginHiding() (end func(), _ error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if err := a.restoreLocked(); err != nil {
		return nil, err
	}
	a.hiders++
	return func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.hiders--
	}, nil
}

func (a *Area) restoreLocked() error {
	err := a.restoreLockFile()
	if err == nil && !a.isInPlace() {
		err = a.replaceDir()
	}
	if err != nil {
		return fmt.Errorf("the directory for secrets was deleted: %w", err)
	}
	return nil
}

func (a *Area) restoreLockFile() error {
	if _, err := os.Lstat(a.dir + lockSuffix); !errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), relockTimeout)
	defer cancel()
	unlock, err := osfile.Lock(ctx, a.dir+lockSuffix, osfile.Exclusive, nil)
	if err != nil {
		return err
	}
	a.unlock()
	a.unlock = unlock
	return nil
}

func (a *Area) replaceDir() error {
	if a.hiders > 0 {
		return fmt.Errorf("the worker makes %s again when its running host jobs have ended", a.dir)
	}
	if err := checkInMemory(filepath.Dir(a.dir)); err != nil {
		return err
	}
	return a.makeEmptyDir()
}

// isInPlace reports whether the area's path still names the directory that was made.
func (a *Area) isInPlace() bool {
	made, err := a.root.Stat(".")
	if err != nil {
		return false
	}
	named, err := os.Lstat(a.dir)
	return err == nil && os.SameFile(made, named)
}
