//go:build linux

package storetest

import (
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/workerd/internal/container"
)

// startScript runs a shell script in a new draft of a cache, and returns the words of its output.
func (s *suite) startScript(cache, script string) (container.CacheDraft, string) {
	s.Helper()
	d, err := s.store.Cache("s", cache, spec.User{})
	s.must(err)
	shell := exec.Command("sh", "-ec", script)
	shell.Dir = d.Dir()
	out, err := shell.CombinedOutput()
	if err != nil {
		s.Errorf("%s: %v: %s", script, err, out)
	}
	return d, strings.Join(strings.Fields(string(out)), " ")
}

// testCachePairs commits two steps that have started with the same version, which has the file f.
func testCachePairs(s *suite) {
	for _, c := range []struct{ name, first, second, look, want string }{
		{"both add", "mkdir d; touch d/a", "mkdir d; touch d/b", "ls d", "a b"},
		{"equal downloads", "echo 1 >a", "echo 1 >a; touch b", "ls", "a b f"},
		{"contents differ", "seq 50000 >a; echo 1 >>a", "seq 50000 >a; echo 2 >>a; touch b", "ls", "a f"},
		{"data after a hole differs", "truncate -s 1M a", "truncate -s 1048575 a; echo >>a; touch b", "ls", "a f"},
		{"owners differ", "mkdir a", "mkdir a b; chown 5 a", "ls", "a f"},
		{"modes differ", "touch a", "touch a b; chmod +x a", "ls", "a f"},
		{"targets differ", "ln -s x a", "ln -s y a; touch b", "ls", "a f"},
		{"a reader displaces nothing", "cat f; : >>f; touch t; rm t", "echo new >f", "cat f", "new"},
		{"times displace nothing", "touch -d @7 f", "echo new >f", "cat f", "new"},
		{"times are kept", "true", "touch -d @7 f", "stat -c %Y f", "7"},
		{"an edit that keeps size and time", "true", "echo new >f; touch -d @1 f", "cat f", "new"},
		{"hard links are kept", "touch a", "touch b; ln b c", "stat -c %h b", "2"},
	} {
		fill, _ := s.startScript(c.name, "echo old >f; touch -d @1 f")
		s.must(fill.Commit())
		first, _ := s.startScript(c.name, c.first)
		second, _ := s.startScript(c.name, c.second)
		s.must(first.Commit())
		s.must(second.Commit())
		look, got := s.startScript(c.name, c.look)
		s.must(look.Discard())
		if got != c.want {
			s.Errorf("%s: %q prints %q, want %q", c.name, c.look, got, c.want)
		}
	}
}

// testCacheXattrs checks that a step that only sets an extended attribute is kept.
func testCacheXattrs(s *suite) {
	s.updateCache(func(dir string) { s.writeFile(dir+"/f", "") })
	s.updateCache(func(dir string) { s.must(unix.Setxattr(dir+"/f", "trusted.test", []byte("1"), 0)) })
	s.updateCache(func(dir string) {
		_, err := unix.Getxattr(dir+"/f", "trusted.test", nil)
		s.must(err)
	})
}

func testParallelAdditions(s *suite) {
	const builds, steps = 8, 6
	want := map[string]string{}
	for i := range builds * steps {
		want[strconv.Itoa(i)] = ""
	}
	var running sync.WaitGroup
	for build := range builds {
		running.Go(func() {
			for step := range steps {
				s.updateCache(func(dir string) { s.writeFile(filepath.Join(dir, strconv.Itoa(build*steps+step)), "") })
			}
		})
	}
	running.Wait()
	s.wantCache(want)
}

// testBusyCacheFreesSpace checks that old versions are removed although the cache is never idle.
func testBusyCacheFreesSpace(s *suite) {
	long, _ := s.startScript("c", "true")
	for _, script := range []string{"mkdir d; head -c 17000000 /dev/urandom >d/large", "touch a", "rm -r d"} {
		d, _ := s.startScript("c", script)
		s.must(d.Commit())
	}
	s.wantGone("large")
	s.must(long.Discard())
}
