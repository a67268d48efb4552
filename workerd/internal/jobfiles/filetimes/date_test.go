package filetimes

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
)

// dateTree dates files in a new directory, given as NAME=CONTENT.
// A content that begins with -> is a link. Those earlier in the list were changed earlier, a minute apart.
func dateTree(t *testing.T, caches []Cache, namesAndContents ...string) (root *os.Root, s *Sources) {
	t.Helper()
	root, err := os.OpenRoot(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = root.Close() })
	s = new(Sources)
	for i, text := range namesAndContents {
		name, content, _ := strings.Cut(text, "=")
		sum := sha256.Sum256([]byte(content))
		source := Source{Name: name, Digest: sum[:], Origin: Upload, Order: int64(i) * int64(time.Minute)}
		err = errors.Join(err, root.MkdirAll(path.Dir(name), 0o755))
		if target, isLink := strings.CutPrefix(content, "->"); isLink {
			source.Mode, err = fs.ModeSymlink, errors.Join(err, root.Symlink(target, name))
		} else {
			err = errors.Join(err, root.WriteFile(name, []byte(content), 0o644))
		}
		s.Add(source)
	}
	if _, dateErr := s.Date(t.Context(), root, caches, Options{ClockDir: t.TempDir()}); errors.Join(err, dateErr) != nil {
		t.Fatal(err, dateErr)
	}
	return root, s
}

// builtFrom returns a cache that was built from sources a minute ago.
func builtFrom(root *os.Root, s *Sources) []Cache {
	record, _ := s.Record(root)
	record = record.WithTimes(func(t int64) int64 { return t - int64(time.Minute) })
	return []Cache{{Record: record, Newest: record.Newest() + second, NewestOutput: record.Newest() + second}}
}

// listNewer returns the sources that are newer than a cache, oldest first.
func listNewer(s *Sources, c Cache) string {
	var names []string
	for _, f := range slices.SortedFunc(maps.Values(s.byName), func(a, b *source) int {
		return cmp.Or(cmp.Compare(a.stat.Modified, b.stat.Modified), strings.Compare(a.Name, b.Name))
	}) {
		if f.stat.Modified > c.Newest {
			names = append(names, f.Name)
		}
	}
	return strings.Join(names, " ")
}

func TestDateRenewsWhatHasChanged(t *testing.T) {
	for name, c := range map[string]struct {
		before, now string
		job         map[string]string // what the first job writes; "": it removes the file
		want        string
	}{
		"nothing":                       {before: "a=1 d/b=1", now: "a=1 d/b=1"},
		"an edit":                       {before: "a=1 d/b=1", now: "d/b=1 a=2", want: "a"},
		"a deleted file":                {before: "a=1 d/b=1 d/c=1", now: "a=1 d/b=1", want: "d"},
		"a link":                        {before: "d/x=1 e/x=2 l=->d", now: "d/x=1 e/x=2 l=->e", want: "e e/x l"},
		"a link out":                    {before: "l=->/old a=1", now: "a=1 l=->/new", want: ". a l"},
		"a link to a link out":          {before: "a=1 d/x=->../../x l=->a", now: "a=1 d/x=->../../x l=->d", want: ". a d d/x l"},
		"a link out that stays":         {before: "l=->/old a=1 b=1", now: "l=->/old a=1 b=2", want: "b"},
		"generated again, and the same": {before: "out=1 in=1", job: map[string]string{"out": "1"}, now: "out=1 in=1", want: "out"},
		"generated, and out of date":    {before: "out=1 in=2", job: map[string]string{"out": "2"}, now: "out=1 in=2", want: "out in"},
		"generated, and removed":        {before: "out=1 in=2", job: map[string]string{"out": ""}, now: "out=1 in=2", want: ". out in"},
		"up to date in another tree":    {before: "in=2 out=2", now: "out=1 in=2", want: "out in"},
	} {
		t.Run(name, func(t *testing.T) {
			if runtime.GOOS == "windows" && strings.HasPrefix(name, "a link") {
				t.Skip("links need a privilege")
			}
			root, first := dateTree(t, nil, strings.Fields(c.before)...)
			for name, content := range c.job {
				err := root.WriteFile(name, []byte(content), 0o644)
				if content == "" {
					err = root.Remove(name)
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			caches := builtFrom(root, first)
			if _, next := dateTree(t, caches, strings.Fields(c.now)...); listNewer(next, caches[0]) != c.want {
				t.Errorf("newer than the cache: %q, want %q", listNewer(next, caches[0]), c.want)
			}
		})
	}
}

func TestDateKeepsOrderWithoutCaches(t *testing.T) {
	if _, s := dateTree(t, nil, "c=", "a=", "b="); listNewer(s, Cache{}) != ". c a b" || s.byName["b"].stat.Modified > time.Now().UnixNano() {
		t.Errorf("the order is %q", listNewer(s, Cache{}))
	}
}

func TestDateIsSafeForEveryCache(t *testing.T) {
	caches := builtFrom(dateTree(t, nil, "a=1", "b=1"))
	later := builtFrom(dateTree(t, caches, "a=1", "b=2"))[0]
	later.NewestOutput += 10 * second
	later.Newest = later.NewestOutput
	if _, s := dateTree(t, append(caches, later), "a=1", "b=1"); listNewer(s, later) != "b" {
		t.Errorf("with a cache that was built from another b: %q", listNewer(s, later))
	}
	later.Record = nil
	if _, s := dateTree(t, append(caches, later), "a=1", "b=1"); listNewer(s, later) != ". a b" {
		t.Errorf("with a cache that has no record: %q", listNewer(s, later))
	}
}

func TestMoveBackKeepsOrder(t *testing.T) {
	const now = 1000 * second
	times := []int64{5, now - second, now, now + 1, 50 * now}
	moveBack, last := MoveBack(times, now), int64(0)
	for _, old := range times {
		moved := moveBack(old)
		if moved <= last || moved > now-second || (old == 5 && moved != old) {
			t.Errorf("%d became %d, after %d", old, moved, last)
		}
		last = moved
	}
}

func TestTouchedSourceIsRenewedOnlyOnce(t *testing.T) {
	root, s := dateTree(t, nil, "lock=1", "a=1")
	if err := root.WriteFile("lock", []byte("1"), 0o644); err != nil {
		t.Fatal(err)
	}
	caches := builtFrom(dateTree(t, builtFrom(root, s), "lock=1", "a=1"))
	recorded, _ := caches[0].Record.findEntry(s.byName["a"].id)
	_, s = dateTree(t, caches, "lock=1", "a=1")
	if s.byName["a"].time != recorded.time || listNewer(s, caches[0]) != "" {
		t.Errorf("a has the time %d instead of %d; new: %q", s.byName["a"].time, recorded.time, listNewer(s, caches[0]))
	}
}
