//go:build linux

package storetest

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/workerd/internal/container"
)

// wantSingleLinks checks that no file of a tree has a second name.
func (s *suite) wantSingleLinks(who, dir string) {
	s.Helper()
	err := filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil && !info.IsDir() && info.Sys().(*syscall.Stat_t).Nlink != 1 {
			return fmt.Errorf("%s has a second link", path)
		}
		return err
	})
	if err != nil {
		s.Errorf("for %s, %v", who, err)
	}
}

// testStepsSeeNoLinks merges layers under steps that run long, and beside steps that start.
func testStepsSeeNoLinks(s *suite) {
	fill, _ := s.startScript("c", "mkdir d; touch d/a d/b")
	s.must(fill.Commit())
	long, _ := s.startScript("c", "true")
	first, _ := s.startScript("c", "touch first")
	moved, _ := s.startScript("c", "mv d e; cp -a e d") // an addition whose files are in a lower layer
	s.must(first.Commit())
	s.must(moved.Commit())
	for _, builds := range []int{1, 3} {
		var running sync.WaitGroup
		for build := range builds {
			running.Go(func() {
				for step := range 20 {
					d, _ := s.startScript("c", fmt.Sprintf("touch %d-%d-%d", builds, build, step))
					s.wantSingleLinks("a new step", d.Dir())
					s.must(d.Commit())
				}
			})
		}
		running.Wait()
	}
	s.wantSingleLinks("a long step", long.Dir())
	s.must(long.Discard())
}

// testNeverIdleCacheFreesSpace checks that deleted files leave the disk although a step always has the newest version.
func testNeverIdleCacheFreesSpace(s *suite) {
	fill, _ := s.startScript("c", "head -c 17000000 /dev/urandom >large; echo 1 >small; ln small same")
	s.must(fill.Commit())
	running, _ := s.startScript("c", "true")
	for _, script := range []string{"rm large", "touch a"} {
		d, _ := s.startScript("c", script)
		s.must(d.Commit())
		next, _ := s.startScript("c", "true")
		s.must(running.Discard())
		running = next
	}
	s.wantGone("large")
	s.must(running.Discard())
	look, links := s.startScript("c", "stat -c %h small")
	s.must(look.Discard())
	if links != "2" {
		s.Errorf("a step's own hard link has %s names", links)
	}
}

func (s *suite) wantGone(name string) {
	s.Helper()
	s.must(filepath.WalkDir(s.root, func(path string, _ os.DirEntry, err error) error {
		if filepath.Base(path) == name {
			s.Errorf("%s is still on the disk", path)
		}
		return err
	}))
}

func testCacheConflictsNameAPath(s *suite) {
	for _, c := range []struct{ first, second, want string }{
		{"touch d/a", "touch d/b", ""},
		{"echo 1 >d/a", "echo 2 >d/a", "d/a"},
		{"touch a", "echo 2 >d/f", "d/f"},
		{"rm d/f", "touch b", "d/f"},
		{"rm d/f", "touch d/f", ""},
	} {
		name := c.first + c.second
		fill, _ := s.startScript(name, "mkdir d; touch -d @1 d/f")
		s.must(fill.Commit())
		first, _ := s.startScript(name, c.first)
		second, _ := s.startScript(name, c.second)
		s.must(first.Commit())
		s.must(second.Commit())
		if first.Conflict() != "" || second.Conflict() != c.want {
			s.Errorf("%+v: the conflicts are %q and %q", c, first.Conflict(), second.Conflict())
		}
	}
}

func testSmallCacheIsNotDropped(s *suite) {
	s.updateCache(func(dir string) { s.writeFile(dir+"/f", "1") })
	if isDropped, err := s.store.DropLargeCache("s", "some/odd: name", time.Now()); isDropped || err != nil {
		s.Errorf("dropped: %t, %v", isDropped, err)
	}
	s.wantCache(map[string]string{"f": "1"})
}

// openAs opens a cache for a user, and checks that its top directory is that user's.
func (s *suite) openAs(name string, owner uint32) container.CacheDraft {
	s.Helper()
	d, err := s.store.Cache("s", name, spec.User{UID: owner, GID: owner})
	s.must(err)
	info, err := os.Stat(d.Dir())
	s.must(err)
	if stat := info.Sys().(*syscall.Stat_t); stat.Uid != owner || stat.Gid != owner {
		s.Errorf("the cache belongs to %d:%d, want %d", stat.Uid, stat.Gid, owner)
	}
	return d
}
