//go:build linux

package storetest

import (
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/workerd/internal/container"
)

func (s *suite) updateCache(do func(dir string)) {
	s.Helper()
	d, err := s.store.Cache("s", "some/odd: name", spec.User{UID: 7, GID: 8})
	s.must(err)
	do(d.Dir())
	s.must(d.Commit())
}

func (s *suite) wantCache(want map[string]string) {
	s.Helper()
	s.updateCache(func(dir string) {
		if got := s.readFiles(dir); !maps.Equal(got, want) {
			s.Errorf("the cache has %v, want %v", got, want)
		}
	})
}

func testCaches(s *suite) {
	s.updateCache(func(dir string) {
		info, err := os.Stat(dir)
		s.must(err)
		stat := info.Sys().(*syscall.Stat_t)
		hasOwner := stat.Uid == 7 && stat.Gid == 8
		if len(s.readFiles(dir)) != 0 || !hasOwner || info.Mode().Perm() != 0o755 {
			s.Errorf("a new cache: %v, %d:%d, %v", info.Mode(), stat.Uid, stat.Gid, s.readFiles(dir))
		}
		s.writeFile(filepath.Join(dir, "a"), "1")
		s.writeFile(filepath.Join(dir, "b"), "1")
	})
	s.updateCache(func(dir string) {
		s.must(os.Remove(filepath.Join(dir, "a"))) // the file must not reappear in later versions
		s.writeFile(filepath.Join(dir, "b"), "2")
		s.must(os.Chmod(dir, 0o700))
	})
	s.wantCache(map[string]string{"b": "2"})
	s.updateCache(func(dir string) {
		if info, err := os.Stat(dir); err != nil || info.Mode().Perm() != 0o700 {
			s.Errorf("the cache's mode is %v, %v", info.Mode(), err)
		}
	})
	d, err := s.store.Cache("s", "some/odd: name", spec.User{})
	s.must(err)
	s.writeFile(filepath.Join(d.Dir(), "c"), "3")
	s.must(d.Discard())
	s.wantCache(map[string]string{"b": "2"})
}

// testCacheConflict checks that the first of two drafts of the same version wins if
// they change the same file.
func testCacheConflict(s *suite) {
	s.updateCache(func(dir string) { s.writeFile(filepath.Join(dir, "f"), "0") })
	var drafts []container.Draft
	for i := range 3 {
		d, err := s.store.Cache("s", "some/odd: name", spec.User{})
		s.must(err)
		if got := s.readFiles(d.Dir()); got["f"] != "0" {
			s.Errorf("copy %d: %v", i, got)
		}
		drafts = append(drafts, d)
		s.writeFile(filepath.Join(d.Dir(), strconv.Itoa(i)), "")
		s.writeFile(filepath.Join(d.Dir(), "f"), "from "+strconv.Itoa(i))
	}
	s.must(drafts[1].Commit())
	s.must(drafts[0].Commit())
	if got := s.readFiles(drafts[2].Dir()); got["f"] != "from 2" || len(got) != 2 {
		s.Errorf("a copy changed under its owner: %v", got)
	}
	s.must(drafts[2].Commit())
	s.wantCache(map[string]string{"f": "from 1", "1": ""})
}

// testCacheLayers checks a cache with many versions.
func testCacheLayers(s *suite) {
	want := map[string]string{}
	for i := range 40 {
		s.updateCache(func(dir string) {
			s.writeFile(filepath.Join(dir, strconv.Itoa(i)), "")
			want[strconv.Itoa(i)] = ""
			if i > 0 {
				s.must(os.Remove(filepath.Join(dir, strconv.Itoa(i-1))))
				delete(want, strconv.Itoa(i-1))
			}
		})
	}
	s.wantCache(want)
}

// testDropCaches checks that the least recently used cache is removed first, and none that is in
// use.
func testDropCaches(s *suite) {
	open := func(name string) (container.Draft, int) {
		d, err := s.store.Cache("s", name, spec.User{})
		s.must(err)
		return d, len(s.readFiles(d.Dir()))
	}
	drop := func(before time.Time, want bool) {
		s.Helper()
		if dropped, err := s.store.DropCache(before); dropped != want || err != nil {
			s.Errorf("dropped: %v, want %v; %v", dropped, want, err)
		}
	}
	later := time.Now().Add(time.Hour)
	drop(later, false)
	for _, name := range []string{"a", "b", "c"} {
		d, _ := open(name)
		s.writeFile(filepath.Join(d.Dir(), "f"), name)
		s.must(d.Commit())
	}
	used, _ := open("a")
	drop(later.Add(-2*time.Hour), false)
	drop(later, true) // drops cache b, since a is in use
	for name, want := range map[string]int{"b": 0, "c": 1} {
		d, files := open(name)
		s.must(d.Discard())
		if files != want {
			s.Errorf("cache %s has %d files, want %d", name, files, want)
		}
	}
	drop(later, true)
	drop(later, false)
	s.must(used.Commit())
	s.closeStore()
	s.openStore()
	drop(later, true)
}

// testCacheScopes checks that scopes have separate caches, and that DropUnscoped removes only the
// caches without a scope.
func testCacheScopes(s *suite) {
	scopes := []string{"", "a", "b"}
	want := func(there map[string]bool) {
		s.Helper()
		for _, scope := range scopes {
			d, err := s.store.Cache(scope, "c", spec.User{})
			s.must(err)
			if got := s.readFiles(d.Dir()); (got["f"] == scope+"'s") != there[scope] || len(got) > 1 {
				s.Errorf("the cache of %q has %v", scope, got)
			}
			s.must(d.Discard())
		}
	}
	for _, scope := range scopes {
		d, err := s.store.Cache(scope, "c", spec.User{})
		s.must(err)
		s.writeFile(filepath.Join(d.Dir(), "f"), scope+"'s")
		s.must(d.Commit())
	}
	want(map[string]bool{"": true, "a": true, "b": true})
	s.closeStore()
	s.openStore()
	s.must(s.store.DropUnscoped())
	want(map[string]bool{"a": true, "b": true})
}
