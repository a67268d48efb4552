//go:build linux

package copystore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/store/layerstore"
	"github.com/weirbuild/weir/workerd/internal/dirs/treecopy"
)

// Store keeps the file trees of containers as plain directories. A worker uses it if overlayfs does not work,
// or with --obuilder-store=copy.
//
// A new tree begins as a draft: a full copy of its base, in a scratch directory. When the draft is committed,
// each file that has not changed is replaced by a hard link to the base's file, to save space. The embedded
// layer store provides the scratch directories (Work), stores finished trees (Keep), and manages the caches.
type Store struct {
	*layerstore.Store
	clonesFiles bool // the file system has reflinks
}

var (
	_ container.Store        = (*Store)(nil)
	_ container.CopyingStore = (*Store)(nil)
)

// Open opens the store in the directory root, and creates it if it is missing.
func Open(root string) (*Store, error) {
	d, err := layerstore.Open(root)
	if err != nil {
		return nil, err
	}
	return &Store{Store: d, clonesFiles: canCloneFiles(d.Root())}, nil
}

// Create implements container.Store.
func (s *Store) Create(id, base string) (container.Draft, error) {
	from := ""
	if base != "" {
		from = s.Tree(base)
	}
	d, err := s.copyToDraft(from)
	if err != nil {
		return nil, fmt.Errorf("create tree: %w", err)
	}
	d.id = id
	return d, nil
}

// copyToDraft returns a draft with a copy of the directory from, or an empty draft if from is "".
func (s *Store) copyToDraft(from string) (*draft, error) {
	dir, err := s.Work()
	if err != nil {
		return nil, err
	}
	d := &draft{store: s, base: from, work: dir, fs: filepath.Join(dir, "fs"), copied: map[string]stamp{}}
	if err := makeRoot(d.fs); err != nil {
		return nil, errors.Join(err, d.Discard())
	}
	if from == "" {
		return d, nil
	}
	if err := errors.Join(treecopy.Copy(d.base, d.fs, d.recordCopy), d.waitForClockTick()); err != nil {
		return nil, errors.Join(err, d.Discard())
	}
	return d, nil
}

// makeRoot makes the root of a tree or cache. Builds see its mode, so the umask must not affect it.
func makeRoot(dir string) error { return errors.Join(os.Mkdir(dir, 0o700), os.Chmod(dir, 0o755)) }

// draft is a tree that is being made.
type draft struct {
	store    *Store
	id       string
	base     string           // directory of its base; "": it began empty
	work, fs string           // its scratch directory, and the tree's root inside that
	copied   map[string]stamp // each file's stamp right after the copy, by its path relative to fs
	last     stamp            // stamp of the file that was copied last
}

// stamp detects whether a file was changed. Every change gives a file a new ctime, once the clock has
// advanced. The inode alone is not enough, because a new file may reuse one.
type stamp struct {
	ino   uint64
	ctime unix.Timespec
}

func stampOf(path string) (stamp, error) {
	var stat unix.Stat_t
	if err := unix.Lstat(path, &stat); err != nil {
		return stamp{}, &fs.PathError{Op: "stat", Path: path, Err: err}
	}
	return stamp{stat.Ino, stat.Ctim}, nil
}

// recordCopy notes the stamp of a file that was just copied. path is relative to the tree, and copied is the
// full path of the new file.
func (d *draft) recordCopy(path, copied string) error {
	s, err := stampOf(copied)
	d.copied[path] = s
	d.last = s
	return err
}

// waitForClockTick waits until the file system's clock has passed the ctime of the last copied
// file, so that any later change gives a file a different stamp. That takes milliseconds, or a
// second on some file systems.
func (d *draft) waitForClockTick() error {
	clock := filepath.Join(d.work, "clock")
	if err := os.WriteFile(clock, nil, 0o600); err != nil {
		return err
	}
	for {
		now, err := stampOf(clock)
		if err != nil || now.ctime.Nano() > d.last.ctime.Nano() {
			return err
		}
		time.Sleep(time.Millisecond)
		if err := os.Chmod(clock, 0o600); err != nil { // Chmod updates the file's ctime.
			return err
		}
	}
}

func (d *draft) Dir() string { return d.fs }

// Commit replaces unchanged files by hard links to the base's files, and stores the tree.
func (d *draft) Commit() error {
	for path, before := range d.copied {
		if err := d.linkIfUnchanged(path, before); err != nil {
			return errors.Join(fmt.Errorf("share files: %w", err), d.Discard())
		}
	}
	if err := d.store.Keep(d.id, d.fs); err != nil {
		return errors.Join(fmt.Errorf("keep tree: %w", err), d.Discard())
	}
	return os.RemoveAll(d.work)
}

// linkIfUnchanged replaces an unchanged copy by a link to the base's file.
func (d *draft) linkIfUnchanged(path string, before stamp) error {
	file := filepath.Join(d.fs, path)
	now, err := stampOf(file)
	isGone := errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) || errors.Is(err, syscall.ELOOP)
	isChanged := err == nil && now != before
	if isGone || isChanged {
		return nil
	}
	if err != nil {
		return err
	}
	shared := filepath.Join(d.work, "shared")
	err = os.Link(filepath.Join(d.base, path), shared)
	if errors.Is(err, syscall.EMLINK) {
		return nil // the file has the maximum number of links: keep the copy
	}
	if err != nil {
		return err
	}
	return d.replaceKeepingDirTime(shared, file)
}

// replaceKeepingDirTime renames a file over another, and restores the directory's time.
func (d *draft) replaceKeepingDirTime(shared, file string) error {
	var parent unix.Stat_t
	dir := filepath.Dir(file)
	if err := unix.Lstat(dir, &parent); err != nil {
		return &fs.PathError{Op: "stat", Path: dir, Err: err}
	}
	if err := os.Rename(shared, file); err != nil {
		return err
	}
	return unix.UtimesNanoAt(unix.AT_FDCWD, dir, []unix.Timespec{parent.Mtim, parent.Mtim}, unix.AT_SYMLINK_NOFOLLOW)
}

func (d *draft) Discard() error { return d.store.Discard(d.work) }

// Open implements container.Store. It returns a stored tree for reading.
func (s *Store) Open(id string) (container.View, error) {
	if !s.Has(id) {
		return nil, fmt.Errorf("open tree %s: %w", id, fs.ErrNotExist)
	}
	return view(s.Tree(id)), nil
}

type view string

func (v view) Dir() string  { return string(v) }
func (v view) Close() error { return nil }

// Cache implements container.Store. A cache is a directory that build steps keep from one build to the next.
// Each step gets a full copy of the newest version, and may commit that copy as the next version.
func (s *Store) Cache(scope, name string, owner spec.User) (container.CacheDraft, error) {
	version, err := s.AcquireCache(scope, name)
	if err != nil {
		return nil, err
	}
	from := ""
	if len(version.Layers) > 0 { // A version that was committed as a copy has one layer. A new cache has none.
		from = version.Layers[0]
	}
	files, err := s.copyToDraft(from)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("copy cache %s: %w", name, err), version.Release())
	}
	d := &cacheDraft{version: version, files: files}
	if err := os.Chown(d.Dir(), int(owner.UID), int(owner.GID)); err != nil {
		return nil, errors.Join(fmt.Errorf("copy cache %s: %w", name, err), d.Discard())
	}
	return d, nil
}

// cacheDraft is a private copy of a cache.
type cacheDraft struct {
	version *layerstore.CacheVersion
	files   *draft
}

func (d *cacheDraft) Dir() string { return d.files.Dir() }

func (d *cacheDraft) Commit() error {
	err := d.version.Commit(layerstore.CacheDraft{Dir: d.Dir(), IsCopy: true, IsUntouched: d.isUntouched})
	return errors.Join(err, d.Discard())
}

// isUntouched reports whether a file still has the stamp that it got when it was copied.
func (d *cacheDraft) isUntouched(file string) bool {
	before, wasCopied := d.files.copied[strings.TrimPrefix(file, d.Dir()+"/")]
	if !wasCopied {
		return false
	}
	now, err := stampOf(file)
	return err == nil && now == before
}

// Conflict returns a path because of which Commit has dropped the draft's changes, or "".
func (d *cacheDraft) Conflict() string { return d.version.Conflict() }

func (d *cacheDraft) Discard() error { return errors.Join(d.files.Discard(), d.version.Release()) }
