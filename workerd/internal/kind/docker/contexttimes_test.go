//go:build linux

package docker

import (
	"cmp"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
)

// datedFile is a file of a random context.
type datedFile struct {
	name, content string
	before, after time.Time
}

// renewRandomContext makes a context with few sizes, contents and times, and renews its times.
func renewRandomContext(t *testing.T, seed uint64, keepsOrder bool) []datedFile {
	random, dir := rand.New(rand.NewPCG(seed, 0)), t.TempDir()
	files := make([]datedFile, 20)
	for i := range files {
		content := strings.Repeat(fmt.Sprint(random.IntN(3)), random.IntN(8))
		files[i] = datedFile{name: fmt.Sprint(i), content: content, before: time.Unix(1e9+3600*random.Int64N(3), 0)}
		path := filepath.Join(dir, files[i].name)
		testenv.Must(t, os.WriteFile(path, []byte(content), 0o644))
		testenv.Must(t, os.Chtimes(path, time.Time{}, files[i].before))
	}
	began := time.Now()
	_, err := Request{Context: dir, Dockerfile: filepath.Join(dir, "0"), KeepsOrder: keepsOrder}.renewFileTimes(t.Context(), io.Discard)
	testenv.Must(t, err)
	ended := time.Now()
	for i, f := range files {
		info, err := os.Stat(filepath.Join(dir, f.name))
		testenv.Must(t, err)
		files[i].after = info.ModTime()
		if !info.ModTime().After(began) || info.ModTime().After(ended) {
			t.Errorf("seed %d: %s has the time %v, which is not between %v and %v", seed, f.name, info.ModTime(), began, ended)
		}
	}
	return files
}

func TestFileTimesOfRandomContexts(t *testing.T) {
	t.Parallel()
	for seed := range uint64(40) {
		keepsOrder := seed%2 == 0
		files := renewRandomContext(t, seed, keepsOrder)
		compareBefore := func(a, b datedFile) int {
			if !keepsOrder {
				return 0
			}
			return a.before.Compare(b.before)
		}
		for _, a := range files {
			hasTwin, isOlderThanPeer := false, false
			for _, b := range files {
				order, looksAlike := compareBefore(a, b), len(a.content) == len(b.content) && a.content != b.content
				if looksAlike && a.after.Equal(b.after) {
					t.Errorf("seed %d: BuildKit would take %v for %v", seed, a, b)
				}
				if a.after.Compare(b.after) != cmp.Or(order, a.after.Compare(b.after)) {
					t.Errorf("seed %d: %v and %v have lost their order", seed, a, b)
				}
				if order == 0 && a.content == b.content && !a.after.Equal(b.after) {
					t.Errorf("seed %d: the copies %v and %v have different times", seed, a, b)
				}
				hasTwin = hasTwin || (order == 0 && looksAlike)
				isOlderThanPeer = isOlderThanPeer || (order == 0 && a.after.Before(b.after))
			}
			if isOlderThanPeer && !hasTwin {
				t.Errorf("seed %d: make would generate %v again", seed, a)
			}
		}
	}
}

func TestFileTimesOnDiskWithWholeSeconds(t *testing.T) {
	testenv.Slow(t, "makes namespaces or mounts")
	testenv.NeedRoot(t)
	t.Parallel()
	disk := filepath.Join(t.TempDir(), "disk")
	testenv.Must(t, exec.Command(testenv.Need(t, "mkfs.ext4", "e2fsprogs"), "-I", "128", "-N", "1000", disk, "4M").Run())
	dir := mountPrivately(t, "-o", "loop", disk)
	names := []string{"a", "b"}
	for _, name := range names {
		testenv.Must(t, os.WriteFile(filepath.Join(dir, name), []byte(name), 0o644))
	}
	r := Request{Context: dir, Dockerfile: filepath.Join(dir, "a")}
	seen := map[int64]bool{}
	for range 2 {
		var log strings.Builder
		began := time.Now()
		_, err := r.renewFileTimes(t.Context(), &log)
		testenv.Must(t, err)
		for _, name := range names {
			info, err := os.Stat(filepath.Join(dir, name))
			testenv.Must(t, err)
			got := info.ModTime()
			if seen[got.Unix()] || !got.After(began) || got.After(time.Now()) {
				t.Errorf("a build that began at %v gave %s the time %v; earlier files have %v", began, name, got, seen)
			}
			seen[got.Unix()] = true
		}
		if !strings.Contains(log.String(), "rounds file times") {
			t.Errorf("the log does not explain the wait: %q", &log)
		}
	}
	for i := range int(maxSecondsSpan/time.Second) + 2 {
		testenv.Must(t, os.WriteFile(filepath.Join(dir, fmt.Sprint(i)), fmt.Appendf(nil, "%03d", i), 0o644))
	}
	if _, err := r.renewFileTimes(t.Context(), io.Discard); err == nil {
		t.Error("more twins than seconds are accepted for an engine that would confuse them")
	}
	r.comparesContents = true
	_, err := r.renewFileTimes(t.Context(), io.Discard)
	testenv.Must(t, err)
}

func TestFileTimesOfManyTwins(t *testing.T) {
	t.Parallel()
	const count = 600 // enough files for forEachFile to use several goroutines
	dir := t.TempDir()
	for i := range count {
		testenv.Must(t, os.WriteFile(filepath.Join(dir, fmt.Sprint(i)), fmt.Appendf(nil, "%03d", i), 0o644))
	}
	_, err := Request{Context: dir, Dockerfile: filepath.Join(dir, "0")}.renewFileTimes(t.Context(), io.Discard)
	testenv.Must(t, err)
	times := map[int64]bool{}
	for i := range count {
		info, err := os.Stat(filepath.Join(dir, fmt.Sprint(i)))
		testenv.Must(t, err)
		times[info.ModTime().UnixNano()] = true
	}
	if len(times) != count {
		t.Errorf("%d twins have %d times", count, len(times))
	}
}

func TestReservedTimesDoNotOverlap(t *testing.T) {
	t.Parallel()
	const span = time.Millisecond
	ends := make([]time.Time, 8)
	var builds sync.WaitGroup
	for i := range ends {
		builds.Go(func() {
			var err error
			if ends[i], err = nanosecondClock.reserve(t.Context(), span); err != nil {
				t.Error(err)
			}
		})
	}
	builds.Wait()
	for i, end := range ends {
		for _, other := range ends[:i] {
			if end.Sub(other).Abs() <= span {
				t.Errorf("two spans of %v end at %v and %v", span, end, other)
			}
		}
	}
}
