//go:build linux

package overlay

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/workerd/internal/container/userns"
)

// Remap makes the draft in dir available to a container that has its own range of user ids, and
// returns the path for the container. It returns "" if dir is not a mount of this store. Most
// kernels cannot idmap an overlay, so Remap unmounts the draft, and mounts the same layers again
// from an idmapped mount of the store.
//
// Unless restore is nil, the caller must call it after releasing ids, even if Remap fails. Until
// then, dir is empty.
func (s *Store) Remap(dir string, ids *userns.Range) (mapped string, restore func() error, err error) {
	found, ok := s.drafts.Load(dir)
	if !ok {
		return "", nil, nil
	}
	m := found.(*mount)
	root, err := ids.MapDir(s.Root())
	if err != nil {
		return "", nil, err
	}
	// Unmount the idmapped store afterwards. The new overlay keeps its own references to the
	// layers, and the container must not reach the rest of the store.
	defer func() { err = errors.Join(err, unix.Unmount(root, unix.MNT_DETACH)) }()
	if mapped, err = ids.MakeMountPoint(); err != nil {
		return "", nil, err
	}
	translate := func(path string) string { return root + strings.TrimPrefix(path, s.Root()) }
	var lowers []string
	for _, l := range m.lowers {
		lowers = append(lowers, translate(l))
	}
	if err := unix.Unmount(m.merged, unix.MNT_DETACH); err != nil {
		return "", nil, &fs.PathError{Op: "unmount", Path: m.merged, Err: err}
	}
	m.mounted = false
	restore = func() error {
		err := m.mountAgain(m.lowers)
		m.mounted = err == nil
		return err
	}
	lent := &mount{store: s, dir: translate(m.dir), upper: translate(m.upper), merged: mapped, generation: m.generation}
	m.generation++
	return mapped, restore, lent.mountAgain(lowers)
}

// mountAgain mounts the layers with a new scratch directory, because overlayfs refuses a work
// directory that a volatile mount has used.
func (m *mount) mountAgain(lowers []string) error {
	m.generation++
	if err := os.Mkdir(m.scratchDir(), 0o755); err != nil {
		return err
	}
	return m.store.mountFunc(m, lowers, true)
}

// ProbeRemap checks that Remap would work for a store on the file system of the directory scratch.
// It returns the reason if not.
func ProbeRemap(scratch string) (err error) {
	dir := filepath.Join(scratch, "remap-probe") // a fixed name, so that Open cleans up after a crash
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	s, err := Open(dir)
	if err != nil {
		return userns.Probe(dir) // without overlayfs the store uses copies, which need only idmapped mounts
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	return s.probeMount(func(merged string) error {
		ids, err := userns.AcquireRange()
		if err != nil {
			return err
		}
		if err := ids.AllowProcAndSys(); err != nil {
			return errors.Join(err, ids.Release())
		}
		mapped, restore, err := s.Remap(merged, ids)
		if err == nil {
			err = os.Mkdir(filepath.Join(mapped, "written"), 0o700)
		}
		if err != nil && restore != nil {
			err = fmt.Errorf("use overlayfs on idmapped layers, which needs Linux 5.19: %w", err)
		}
		return errors.Join(err, ids.Release())
	})
}
