//go:build linux

package storetest

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/container"
)

// Open opens a store in a directory.
type Open func(root string) (container.Store, error)

// Run tests a store.
func Run(t *testing.T, open Open) {
	testenv.NeedRoot(t)
	for name, test := range map[string]func(*suite){
		"keeps":          testAttributesAreKept,
		"private":        testDraftIsolation,
		"changes":        testChanges,
		"renames":        testRenames,
		"discards":       testDiscard,
		"measures":       testDeleteAndMeasure,
		"deep":           testDeepStack,
		"caches":         testCaches,
		"cache conflict": testCacheConflict,
		"cache layers":   testCacheLayers,
		"cache pairs":    testCachePairs,
		"cache xattrs":   testCacheXattrs,
		"cache parallel": testParallelAdditions,
		"cache space":    testBusyCacheFreesSpace,
		"cache busy":     testNeverIdleCacheFreesSpace,
		"cache links":    testStepsSeeNoLinks,
		"conflict paths": testCacheConflictsNameAPath,
		"small cache":    testSmallCacheIsNotDropped,
		"histories":      testCacheHistories,
		"drop caches":    testDropCaches,
		"cache scopes":   testCacheScopes,
		"restart":        testRestart,
		"locked":         testLock,
	} {
		t.Run(name, func(t *testing.T) {
			s := &suite{T: t, root: t.TempDir(), open: open}
			s.openStore()
			t.Cleanup(s.closeStore)
			test(s)
		})
	}
}

type suite struct {
	*testing.T
	root  string
	open  Open
	store container.Store
}

func (s *suite) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *suite) openStore() {
	s.Helper()
	var err error
	s.store, err = s.open(s.root)
	s.must(err)
}

func (s *suite) closeStore() {
	if s.store != nil {
		s.must(s.store.Close())
		s.store = nil
	}
}

// commitTree commits a tree after do has changed it.
func (s *suite) commitTree(id, base string, do func(dir string)) {
	s.Helper()
	d, err := s.store.Create(id, base)
	s.must(err)
	do(d.Dir())
	s.must(d.Commit())
}

func (s *suite) writeFile(path, content string) {
	s.Helper()
	s.must(os.WriteFile(path, []byte(content), 0o644))
}

// readTree returns the paths in a kept tree, with the contents of files.
func (s *suite) readTree(id string) map[string]string {
	s.Helper()
	v, err := s.store.Open(id)
	s.must(err)
	defer func() { s.must(v.Close()) }()
	return s.readFiles(v.Dir())
}

func (s *suite) readFiles(dir string) map[string]string {
	s.Helper()
	all := map[string]string{}
	s.must(filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || path == dir {
			return err
		}
		all[path[len(dir)+1:]] = "/"
		if d.Type().IsRegular() {
			content, err := os.ReadFile(path)
			all[path[len(dir)+1:]] = string(content)
			return err
		}
		return nil
	}))
	return all
}

func (s *suite) wantTree(id string, want map[string]string) {
	s.Helper()
	if got := s.readTree(id); !maps.Equal(got, want) {
		s.Errorf("tree %s has %v, want %v", id, got, want)
	}
}

// testAttributesAreKept checks that a tree keeps all file types and attributes, through two layers.
func testAttributesAreKept(s *suite) {
	when := time.Unix(1_000_000_000, 123)
	s.commitTree("base", "", func(dir string) {
		s.must(os.Chmod(dir, 0o711))
		s.must(os.Mkdir(filepath.Join(dir, "d"), 0o755))
		s.writeFile(filepath.Join(dir, "d/f"), "x")
		s.must(os.Link(filepath.Join(dir, "d/f"), filepath.Join(dir, "hard")))
		s.must(os.Symlink("/etc/passwd", filepath.Join(dir, "soft")))
		s.must(syscall.Mknod(filepath.Join(dir, "null"), syscall.S_IFCHR|0o666, 1<<8|3))
		s.must(os.Chown(filepath.Join(dir, "d/f"), 5, 6))
		s.must(os.Chmod(filepath.Join(dir, "d/f"), 0o755|fs.ModeSetuid))
		s.must(os.Chtimes(filepath.Join(dir, "d/f"), when, when))
		s.must(syscall.Setxattr(filepath.Join(dir, "d"), "user.x", []byte("y"), 0))
	})
	s.commitTree("next", "base", func(dir string) { s.writeFile(filepath.Join(dir, "new"), "y") })
	v, err := s.store.Open("next")
	s.must(err)
	defer func() { s.must(v.Close()) }()
	info, err := os.Lstat(filepath.Join(v.Dir(), "d/f"))
	s.must(err)
	stat := info.Sys().(*syscall.Stat_t)
	hasOwner := stat.Uid == 5 && stat.Gid == 6
	if info.Mode() != 0o755|fs.ModeSetuid || !hasOwner || !info.ModTime().Equal(when) {
		s.Errorf("d/f: %v, %d:%d, %v", info.Mode(), stat.Uid, stat.Gid, info.ModTime())
	}
	if target, err := os.Readlink(filepath.Join(v.Dir(), "soft")); err != nil || target != "/etc/passwd" {
		s.Errorf("soft: %s, %v", target, err)
	}
	if info, err := os.Lstat(filepath.Join(v.Dir(), "null")); err != nil || info.Mode().Type() != fs.ModeDevice|fs.ModeCharDevice {
		s.Errorf("null: %v, %v", info, err)
	}
	if info, err := os.Stat(v.Dir()); err != nil || info.Mode().Perm() != 0o711 {
		s.Errorf("the root: %v, %v", info, err)
	}
	value := make([]byte, 10)
	if n, err := syscall.Getxattr(filepath.Join(v.Dir(), "d"), "user.x", value); err != nil || string(value[:n]) != "y" {
		s.Errorf("attribute %q, %v", value, err)
	}
}

// testDraftIsolation checks that two drafts and their base do not see each other's changes.
func testDraftIsolation(s *suite) {
	s.commitTree("base", "", func(dir string) { s.writeFile(filepath.Join(dir, "f"), "base") })
	a, err := s.store.Create("a", "base")
	s.must(err)
	b, err := s.store.Create("b", "base")
	s.must(err)
	for text, d := range map[string]container.Draft{"a": a, "b": b} {
		f, err := os.OpenFile(filepath.Join(d.Dir(), "f"), os.O_WRONLY|os.O_APPEND, 0)
		s.must(err)
		_, err = f.WriteString(text)
		s.must(errors.Join(err, f.Close()))
	}
	s.must(a.Commit())
	s.must(b.Commit())
	s.wantTree("a", map[string]string{"f": "basea"})
	s.wantTree("b", map[string]string{"f": "baseb"})
	s.wantTree("base", map[string]string{"f": "base"})
}

// testChanges checks that removed and replaced files stay so in later trees.
func testChanges(s *suite) {
	s.commitTree("base", "", func(dir string) {
		for _, d := range []string{"gone", "emptied", "kept"} {
			s.must(os.Mkdir(filepath.Join(dir, d), 0o755))
			s.writeFile(filepath.Join(dir, d, "f"), d)
		}
		s.writeFile(filepath.Join(dir, "file"), "1")
	})
	s.commitTree("next", "base", func(dir string) {
		s.must(os.RemoveAll(filepath.Join(dir, "gone")))
		s.must(os.RemoveAll(filepath.Join(dir, "emptied")))
		s.must(os.Mkdir(filepath.Join(dir, "emptied"), 0o755))
		s.must(os.Remove(filepath.Join(dir, "file")))
		s.must(os.Mkdir(filepath.Join(dir, "file"), 0o755))
		s.writeFile(filepath.Join(dir, "file/f"), "2")
	})
	s.commitTree("last", "next", func(dir string) { s.must(os.Chmod(filepath.Join(dir, "kept/f"), 0o600)) })
	want := map[string]string{"emptied": "/", "kept": "/", "kept/f": "kept", "file": "/", "file/f": "2"}
	s.wantTree("next", want)
	s.wantTree("last", want)
	v, err := s.store.Open("next")
	s.must(err)
	if info, err := os.Stat(filepath.Join(v.Dir(), "kept/f")); err != nil || info.Mode() != 0o644 {
		s.Errorf("a mode changed above shows below: %v, %v", info.Mode(), err)
	}
	s.must(v.Close())
}

// testRenames checks that a directory of the base can be renamed with its contents.
func testRenames(s *suite) {
	s.commitTree("base", "", func(dir string) {
		s.must(os.MkdirAll(filepath.Join(dir, "a/b"), 0o755))
		s.writeFile(filepath.Join(dir, "a/b/f"), "1")
	})
	s.commitTree("next", "base", func(dir string) { s.must(os.Rename(filepath.Join(dir, "a"), filepath.Join(dir, "c"))) })
	s.commitTree("last", "next", func(dir string) { s.writeFile(filepath.Join(dir, "c/b/g"), "2") })
	s.wantTree("last", map[string]string{"c": "/", "c/b": "/", "c/b/f": "1", "c/b/g": "2"})
}

func testDiscard(s *suite) {
	s.commitTree("base", "", func(string) {})
	d, err := s.store.Create("x", "base")
	s.must(err)
	s.writeFile(filepath.Join(d.Dir(), "f"), "1")
	busy, err := os.Open(filepath.Join(d.Dir(), "f"))
	s.must(err)
	s.must(d.Discard()) // Discard works even while a file is open
	s.must(busy.Close())
	if _, err := s.store.Open("x"); !errors.Is(err, fs.ErrNotExist) {
		s.Errorf("a discarded tree opens: %v", err)
	}
	if _, err := s.store.Create("y", "x"); !errors.Is(err, fs.ErrNotExist) {
		s.Errorf("a tree began with one that is not there: %v", err)
	}
	s.commitTree("x", "base", func(dir string) { s.writeFile(filepath.Join(dir, "g"), "2") })
	s.must(s.store.Delete("x"))
	s.must(s.store.Delete("x"))
	if ids, err := s.store.List(); err != nil || !slices.Equal(ids, []string{"base"}) {
		s.Errorf("kept: %v, %v", ids, err)
	}
}

// testDeleteAndMeasure checks that a deleted tree's own files count, but neither its holes nor its base's files.
func testDeleteAndMeasure(s *suite) {
	const files, fileBytes = 20, 64 << 10
	writeFiles := func(dir string) {
		s.must(os.Mkdir(dir, 0o755))
		for i := range files {
			content := make([]byte, fileBytes)
			_, _ = rand.Read(content) // never fails; random bytes defeat compression
			s.writeFile(filepath.Join(dir, strconv.Itoa(i)), string(content))
		}
	}
	s.commitTree("base", "", func(dir string) { writeFiles(filepath.Join(dir, "old")) })
	s.commitTree("x", "base", func(dir string) {
		writeFiles(filepath.Join(dir, "new"))
		s.writeFile(filepath.Join(dir, "sparse"), "")
		s.must(os.Truncate(filepath.Join(dir, "sparse"), 1<<30))
	})
	freed, err := s.store.DeleteAndMeasure("x")
	s.must(err)
	areBytesPlausible := freed.Bytes >= files*fileBytes && freed.Bytes < 2*files*fileBytes
	areInodesPlausible := freed.Inodes >= files && freed.Inodes < 2*files
	if !areBytesPlausible || !areInodesPlausible {
		s.Errorf("deleting %d files of %d bytes has freed %+v", files, fileBytes, freed)
	}
	if ids, err := s.store.List(); err != nil || !slices.Equal(ids, []string{"base"}) {
		s.Errorf("kept: %v, %v", ids, err)
	}
}

// testDeepStack builds 120 steps on top of each other.
func testDeepStack(s *suite) {
	last := ""
	want := map[string]string{}
	for i := range 120 {
		id := "step-" + strconv.Itoa(i)
		s.commitTree(id, last, func(dir string) {
			s.writeFile(filepath.Join(dir, strconv.Itoa(i)), id)
			s.writeFile(filepath.Join(dir, "all"), id)
		})
		want[strconv.Itoa(i)] = id
		want["all"] = id
		last = id
	}
	s.wantTree(last, want)
}

// testRestart checks that after a restart everything kept is there, and everything else is gone,
// mounts included.
func testRestart(s *suite) {
	s.commitTree("base", "", func(dir string) { s.writeFile(filepath.Join(dir, "f"), "1") })
	s.commitTree("next", "base", func(dir string) { s.writeFile(filepath.Join(dir, "g"), "2") })
	s.updateCache(func(dir string) { s.writeFile(filepath.Join(dir, "c"), "3") })
	d, err := s.store.Create("half", "next")
	s.must(err)
	s.writeFile(filepath.Join(d.Dir(), "h"), "4")
	left, err := s.store.Cache("s", "some/odd: name", spec.User{})
	s.must(err)
	s.writeFile(filepath.Join(left.Dir(), "lost"), "5")
	_, err = s.store.Open("next")
	s.must(err)
	s.closeStore() // drafts and views are not closed, as in a crash
	s.openStore()
	if ids, err := s.store.List(); err != nil || !slices.Equal(ids, []string{"base", "next"}) {
		s.Errorf("kept: %v, %v", ids, err)
	}
	s.wantTree("next", map[string]string{"f": "1", "g": "2"})
	s.wantCache(map[string]string{"c": "3"})
	if _, err := os.Stat(d.Dir()); !errors.Is(err, fs.ErrNotExist) {
		s.Errorf("half a tree was left: %v", err)
	}

	// After a crash of the machine, only synced trees can be trusted.
	s.must(s.store.Sync())
	s.commitTree("late", "next", func(string) {})
	s.updateCache(func(dir string) { s.writeFile(filepath.Join(dir, "late"), "") })
	s.closeStore()
	s.must(os.WriteFile(filepath.Join(s.root, "boot"), []byte("another"), 0o600))
	s.openStore()
	if ids, err := s.store.List(); err != nil || !slices.Equal(ids, []string{"base", "next"}) {
		s.Errorf("after a crash of the machine: %v, %v", ids, err)
	}
	s.wantCache(map[string]string{})
}

func testLock(s *suite) {
	if other, err := s.open(s.root); err == nil {
		s.must(other.Close())
		s.Error("a second store opened the same directory")
	}
}
