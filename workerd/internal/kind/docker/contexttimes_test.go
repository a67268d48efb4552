//go:build linux

package docker

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/internal/testenv"
)

// renewTimesOf makes a context of files with the given contents, renews its times and returns them. If uploaded is
// not nil, it has the files' times on the client.
func renewTimesOf(t *testing.T, dir string, contents []string, uploaded []time.Time, comparesContents bool) (times []time.Time) {
	t.Helper()
	r, numbers := Request{Context: dir}, map[string]int{}
	for i, content := range contents {
		name := fmt.Sprintf("%04d", i)
		numbers[name] = i
		testenv.Must(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644))
	}
	if uploaded != nil {
		r.UploadTime = func(name string) (int64, bool) { return uploaded[numbers[name]].UnixNano(), true }
	}
	files, err := r.listContext()
	testenv.Must(t, err)
	testenv.Must(t, renewFileTimes(t.Context(), dir, files, comparesContents))
	ended := time.Now()
	for i := range contents {
		info, err := os.Stat(filepath.Join(dir, fmt.Sprintf("%04d", i)))
		testenv.Must(t, err)
		if info.ModTime().After(ended) {
			t.Errorf("file %d has the time %v, which is in the future", i, info.ModTime())
		}
		times = append(times, info.ModTime())
	}
	return times
}

func TestFileTimesOfCommitAreOneNewSecond(t *testing.T) {
	t.Parallel()
	began := time.Now()
	times := renewTimesOf(t, t.TempDir(), []string{"a", "b", "longer"}, nil, true)
	for _, got := range times {
		if !got.Equal(times[0]) || got.Nanosecond() != 0 || !got.After(began) {
			t.Errorf("a build that began at %v has the times %v", began, times)
		}
	}
}

func TestFileTimesOfRandomUploads(t *testing.T) {
	t.Parallel()
	for seed := range uint64(500) {
		random := rand.New(rand.NewPCG(seed, 0))
		now := time.Unix(2e9, random.Int64N(1e9))
		files, wholeSeconds := make([]contextFile, 1+random.IntN(10)), map[int64]bool{}
		for i := range files {
			files[i].order.time = (now.Unix()-1-random.Int64N(4))*1e9 + random.Int64N(4)*1e8
			if files[i].order.isWholeSecond() {
				wholeSeconds[files[i].order.time] = true
			}
		}
		times, newest := chooseTimes(files, now, fileOrder.isWholeSecond)
		if newest.Sub(now) > time.Second || (len(wholeSeconds) == 0 && newest.Sub(now) > time.Millisecond) {
			t.Errorf("seed %d: the build waits %v", seed, newest.Sub(now))
		}
		for _, a := range files {
			got := times[a.order]
			switch {
			case got.After(newest), got.UnixNano() < a.order.time:
				t.Errorf("seed %d: %v is in the future, or older than on the client", seed, got)
			case a.order.isWholeSecond() && got.Nanosecond() != 0:
				t.Errorf("seed %d: a whole second became %v", seed, got)
			case len(wholeSeconds) <= 1 && !got.After(now):
				t.Errorf("seed %d: %v is dated back without need", seed, got)
			}
			for _, b := range files {
				if got.Compare(times[b.order]) != cmp.Compare(a.order.time, b.order.time) {
					t.Errorf("seed %d: %v and %v have lost their order", seed, a.order, b.order)
				}
			}
		}
	}
}

// mountPrivately mounts a file system until the test ends, and returns a path to it that all threads can use.
func mountPrivately(t *testing.T, arguments ...string) string {
	dir := t.TempDir()
	runtime.LockOSThread() // never unlocked, so the thread ends with the test, and its mounts with it
	testenv.Must(t, unix.Unshare(unix.CLONE_NEWNS))
	testenv.Must(t, unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
	if output, err := exec.Command("mount", append(arguments, dir)...).CombinedOutput(); err != nil {
		t.Skipf("mount %q: %v: %s", arguments, err, output)
	}
	t.Cleanup(func() { testenv.Must(t, unix.Unmount(dir, 0)) })
	return fmt.Sprintf("/proc/self/task/%d/root%s", unix.Gettid(), dir)
}

func TestFileTimesOnDiskWithWholeSeconds(t *testing.T) {
	testenv.Slow(t, "makes namespaces or mounts")
	testenv.NeedRoot(t)
	t.Parallel()
	disk := filepath.Join(t.TempDir(), "disk")
	testenv.Must(t, exec.Command(testenv.Need(t, "mkfs.ext4", "e2fsprogs"), "-I", "128", "-N", "1000", disk, "4M").Run())
	dir := mountPrivately(t, "-o", "loop", disk)
	testenv.Must(t, os.Remove(filepath.Join(dir, "lost+found")))
	uploaded := make([]time.Time, 700)
	for i := range uploaded {
		uploaded[i] = time.Unix(1e9+3600*int64(i), 5)
	}
	began := time.Now()
	times := renewTimesOf(t, dir, make([]string, len(uploaded)), uploaded, true)
	for i := 1; i < len(times); i++ {
		if !times[i].After(times[i-1]) {
			t.Fatalf("%v and %v have lost their order", times[i-1], times[i])
		}
	}
	if newest := times[len(times)-1]; !newest.After(began) {
		t.Errorf("the newest file of a build that began at %v has the time %v", began, newest)
	}
}

func TestFileTimesOfTwinsDifferIfContentsAreNotCompared(t *testing.T) {
	t.Parallel()
	const count = 600 // enough files for forEachFile to use several goroutines
	contents := []string{strings.Repeat("the only one of its size", 2), "000"}
	for i := range count {
		contents = append(contents, fmt.Sprintf("%03d", i))
	}
	began := time.Now()
	times := renewTimesOf(t, t.TempDir(), contents, nil, false)
	distinct := map[int64]bool{}
	for _, got := range times {
		distinct[got.UnixNano()] = true
	}
	if len(distinct) != count || !times[0].Equal(times[1]) || !times[1].Equal(times[2]) || !times[len(times)-1].After(began) {
		t.Errorf("%d twins have %d times, which begin with %v", count, len(distinct), times[:3])
	}
}
