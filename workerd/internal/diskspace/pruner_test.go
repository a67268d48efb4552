//go:build linux && !quick

package diskspace_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/workerd/internal/diskspace"
	"github.com/weirbuild/weir/workerd/internal/diskspace/disktest"
)

// fakeCache simulates a cache that consists of one file on a small disk, and the jobs that use it.
type fakeCache struct {
	*diskspace.Pruner
	dir string

	mu      sync.Mutex
	running int
	fault   error
	pruned  int
	told    []string
}

func (s *fakeCache) prune(_ context.Context, unused time.Duration, _ func() bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pruned++
	if s.fault != nil || s.running > 0 || unused > time.Hour {
		return s.fault
	}
	return os.Remove(filepath.Join(s.dir, "filler"))
}

func (s *fakeCache) jobs() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.running
}

func (s *fakeCache) changed() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.told = append(s.told, s.Why())
}

// setState sets the number of running jobs and the error that pruning returns.
func (s *fakeCache) setState(running int, fault error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running, s.fault = running, fault
}

// expectAfter waits for d, then checks how often the cache was pruned and which reasons were reported
// since the last call.
func (s *fakeCache) expectAfter(t *testing.T, d time.Duration, pruned int, told ...string) {
	t.Helper()
	<-time.After(d)
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	same := slices.EqualFunc(s.told, told, func(got, want string) bool { return strings.HasSuffix(got, want) && (got == "") == (want == "") })
	if s.pruned != pruned || !same {
		t.Errorf("pruned %d times, want %d; told %q, want %q", s.pruned, pruned, s.told, told)
	}
	s.pruned, s.told = 0, nil
}

// No job starts while a disk is short, however long that lasts. Data that running jobs use is
// pruned after they have ended.
func TestPruner(t *testing.T) {
	disktest.Disk(t, 1<<20, func(t *testing.T, dir string) {
		synctest.Test(t, func(t *testing.T) {
			s, took := &fakeCache{dir: dir, running: 1}, 0
			s.Pruner = &diskspace.Pruner{Log: hclog.NewNullLogger(), Running: s.jobs, Took: func(time.Duration) { took++ }, MinFree: 1 << 10,
				Caches: []diskspace.Cache{{Name: "a cache", Dir: dir, FreePercent: 50, Prune: s.prune}}}
			ctx, cancel := context.WithCancel(t.Context())
			ended := make(chan struct{})
			go func() { defer close(ended); s.Run(ctx, s.changed) }()
			s.expectAfter(t, time.Minute, 0)

			disktest.Fill(t, dir)
			s.expectAfter(t, time.Minute, 7, "is 0.0% free, at least 50% required: pruning a cache",
				": waiting for running jobs to end, to prune a cache again")
			s.expectAfter(t, 3*time.Minute, 0)
			s.setState(0, nil)
			s.expectAfter(t, 5*time.Second, 3, "")

			s.setState(0, errors.New("not now"))
			file := disktest.Fill(t, dir)
			s.expectAfter(t, time.Minute, 1, ": pruning a cache", ": pruning a cache was not enough: remove other files")
			s.expectAfter(t, time.Hour, 12)
			if err := os.Remove(file); err != nil {
				t.Fatal(err)
			}
			s.expectAfter(t, 5*time.Second, 0, "")
			cancel()
			<-ended
			if took != 2 {
				t.Errorf("the time is told %d times, for 2 pauses", took)
			}
		})
	})
}

// If other files take up the share that should be free, but MinFree is still available, jobs
// continue with the empty cache. The cache is not pruned over and over.
func TestPrunerGivesUpWhenOtherFilesFillDisk(t *testing.T) {
	disktest.Disk(t, 1<<20, func(t *testing.T, dir string) {
		synctest.Test(t, func(t *testing.T) {
			s := &fakeCache{dir: dir, fault: errors.New("nothing to prune")}
			s.Pruner = &diskspace.Pruner{Log: hclog.NewNullLogger(), Running: s.jobs, MinFree: 1 << 10,
				Caches: []diskspace.Cache{{Name: "a cache", Dir: dir, FreePercent: 100, Prune: s.prune}}}
			if err := os.WriteFile(filepath.Join(dir, "other"), make([]byte, 1<<19), 0o600); err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithCancel(t.Context())
			ended := make(chan struct{})
			go func() { defer close(ended); s.Run(ctx, s.changed) }()
			s.expectAfter(t, 30*time.Minute, 1, ": pruning a cache", "")
			s.setState(1, errors.New("nothing to prune"))
			s.expectAfter(t, time.Hour, 1, ": pruning a cache", "") // the pruner does not wait for the running job
			file := disktest.Fill(t, dir)
			s.expectAfter(t, time.Minute, 1, ": pruning a cache", ": waiting for running jobs to end, to prune a cache again")
			if err := os.Remove(file); err != nil {
				t.Fatal(err)
			}
			s.expectAfter(t, time.Minute, 1, "")
			cancel()
			<-ended
		})
	})
}

// When a disk is short for one cache, or below the minimum, all caches on it are pruned, oldest data
// first. Caches on other disks are left alone.
func TestPrunerPrunesAllCachesOfOneDisk(t *testing.T) {
	disktest.Disk(t, 1<<20, func(t *testing.T, dir string) {
		for what, c := range map[string]struct {
			free  float64
			least int64
		}{"percent": {free: 50}, "bytes": {least: 512 << 10}} {
			var pruned []string
			removes := func(name string, older time.Duration) func(context.Context, time.Duration, func() bool) error {
				return func(_ context.Context, unused time.Duration, enough func() bool) error {
					if enough() {
						t.Errorf("%s: %s is pruned although enough is free", what, name)
					}
					pruned = append(pruned, fmt.Sprint(name, " ", unused))
					if unused <= older {
						return os.Remove(filepath.Join(dir, "filler"))
					}
					return nil
				}
			}
			k := &diskspace.Pruner{Log: hclog.NewNullLogger(), Running: func() int { return 0 }, MinFree: c.least, Caches: []diskspace.Cache{
				{Name: "new", Dir: dir, FreePercent: c.free, Prune: removes("new", 0)},
				{Name: "old", Dir: dir, Prune: removes("old", 24*time.Hour)},
				{Name: "elsewhere", Dir: filepath.Dir(dir), Prune: removes("elsewhere", 0)},
			}}
			disktest.Fill(t, dir)
			ctx, cancel := context.WithCancel(t.Context())
			told := ""
			k.Run(ctx, func() {
				if k.Why() == "" {
					cancel()
				}
				told += k.Why()
			})
			if want := []string{"new 168h0m0s", "old 168h0m0s", "new 24h0m0s",
				"old 24h0m0s"}; !slices.Equal(pruned, want) || !strings.HasSuffix(told, ": pruning new, old") {
				t.Errorf("%s: pruned %q, told %q", what, pruned, told)
			}
		}
	})
}

// Builds that fill the disk make the pruner empty the caches only once. A large disk fills so
// slowly that the pruner does this before the build fails.
func TestPrunerEmptiesCachesOnceForBuildsThatFillTheDisk(t *testing.T) {
	disktest.Disk(t, 1<<20, func(t *testing.T, dir string) {
		synctest.Test(t, func(t *testing.T) {
			cached := filepath.Join(dir, "cached")
			prune := func(context.Context, time.Duration, func() bool) error { return os.RemoveAll(cached) }
			p := &diskspace.Pruner{Log: hclog.NewNullLogger(), Running: func() int { return 1 },
				Caches: []diskspace.Cache{{Name: "a cache", Dir: dir, FreePercent: 50, Prune: prune}}}
			go p.Run(t.Context(), func() {})
			for i, c := range []struct {
				pause  time.Duration
				isKept bool
			}{{0, false}, {time.Minute, true}, {time.Hour, false}} {
				<-time.After(c.pause)
				if err := os.WriteFile(cached, make([]byte, 1<<16), 0o600); err != nil {
					t.Fatal(err)
				}
				build := p.StartWatch(dir)
				filler := disktest.Fill(t, dir)
				<-time.After(time.Minute)
				build.MakeRoom(t.Context(), dir)
				if err := os.Remove(filler); err != nil {
					t.Fatal(err)
				}
				build.Stop()
				if _, err := os.Stat(cached); (err == nil) != c.isKept {
					t.Errorf("the cache after build %d: %v; want it kept: %v", i+1, err, c.isKept)
				}
			}
		})
	})
}

// pruneFullDisk fills a disk just after the pruner's first check. The first cache is in steady use, and the second has
// the data, which was last used a few minutes ago. It returns the names of the caches that have lost something after wait.
func pruneFullDisk(t *testing.T, dir string, wait time.Duration) (pruned []string) {
	synctest.Test(t, func(t *testing.T) {
		newCache := func(name string, idle time.Duration, file string) diskspace.Cache {
			return diskspace.Cache{Name: name, Dir: dir, Prune: func(_ context.Context, unused time.Duration, _ func() bool) error {
				if idle < unused {
					return nil
				}
				pruned = append(pruned, name)
				return os.RemoveAll(filepath.Join(dir, file))
			}}
		}
		p := &diskspace.Pruner{Log: hclog.NewNullLogger(), Running: func() int { return 0 }, MinFree: 1 << 10,
			Caches: []diskspace.Cache{newCache("clones", 10*time.Second, "clone"), newCache("results", 3*time.Minute, "filler")}}
		ctx, cancel := context.WithTimeout(t.Context(), wait)
		defer cancel()
		var running sync.WaitGroup
		running.Go(func() { p.Run(ctx, func() {}) })
		synctest.Wait()
		disktest.Fill(t, dir)
		running.Wait()
	})
	return pruned
}

func TestPrunerSparesWhatEveryJobUses(t *testing.T) {
	disktest.Disk(t, 1<<20, func(t *testing.T, dir string) {
		if pruned := pruneFullDisk(t, dir, time.Minute); !slices.Equal(pruned, []string{"results"}) {
			t.Errorf("pruned %q, want only the older results", pruned)
		}
	})
}

func TestPrunerDoesNotKeepJobsWaiting(t *testing.T) {
	disktest.Disk(t, 1<<20, func(t *testing.T, dir string) {
		if len(pruneFullDisk(t, dir, 2*time.Second)) == 0 {
			t.Error("nothing was pruned within two seconds, although no job could start")
		}
	})
}
