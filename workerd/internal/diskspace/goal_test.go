package diskspace

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/sys/osfile"
)

const day = 24 * time.Hour

func (m *machine) wantItems(s *fakeStore, count int) {
	m.Helper()
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(s.items) != count {
		m.Errorf("%s has %d items, want %d; the pruner has said %q", s.dir, len(s.items), count, m.reasons)
	}
}

func (m *machine) wantReady() {
	m.Helper()
	if why := m.pruner.Why(); why != "" {
		m.Errorf("the worker takes no jobs: %s", why)
	}
}

func TestPercentagesAreCheckedEachSecond(t *testing.T) {
	runOnMachine(t, func(m *machine) {
		results := m.addCache("a/results", 10)
		results.addItems(2, share(0, 44), day)
		m.startPruner()
		m.update(func() { results.disk.write(share(0, 3)) })
		m.pass(time.Second + removalTime)
		m.wantItems(results, 1)
	})
}

func TestPrunerGoesOnIfAJobUsesUpWhatWasFreed(t *testing.T) {
	for name, jobs := range map[string]int{"a job writes": 1, "another program writes": 0} {
		t.Run(name, func(t *testing.T) {
			runOnMachine(t, func(m *machine) {
				results := m.addCache("a/results", 10)
				results.addItems(91, share(1, 0), 0)
				m.running = jobs
				hasWritten := false
				m.pruner.Caches[0].Prune = func(ctx context.Context, unused time.Duration, enough func() bool) error {
					err := results.pruneCache(ctx, unused, enough)
					if enough() && !hasWritten {
						m.update(func() { results.disk.write(share(5, 0)) })
						hasWritten = true
					}
					return err
				}
				m.startPruner()
				m.pass(time.Second)
				m.wantReady()
				if why := m.pruner.cacheShortage(m.pruner.Caches[0]); why != "" {
					m.Errorf("the pruner has given up: %s", why)
				}
			})
		})
	}
}

func TestMargin(t *testing.T) {
	for name, c := range map[string]struct {
		percent   float64
		old, size int // how many results are old, of 1000; their size in thousandths of a percent
		others    Amount
		left      int
	}{
		"one percent":                  {percent: 10, old: 1000, size: 80, others: share(10.1, 0), left: 986},
		"no more than the limit":       {old: 1000, size: 80, others: share(19.8, 0), left: 996},
		"not for what was never short": {percent: 10, old: 1000, size: 80, others: share(10.1, 89.5), left: 986},
		"not from newer data":          {percent: 10, old: 5, size: 80, others: share(10.1, 0), left: 995},
		"not for long":                 {percent: 10, old: 1000, size: 1, others: share(89.0005, 0), left: 832},
	} {
		t.Run(name, func(t *testing.T) {
			runOnMachine(t, func(m *machine) {
				results, size := m.addCache("a/results", c.percent), share(float64(c.size)/1000, 0)
				results.addItems(c.old, size, 2*day)
				results.addItems(1000-c.old, size, 0)
				results.disk.write(c.others)
				m.running = 1
				m.startPruner()
				m.pass(time.Minute)
				m.wantItems(results, c.left)
				if len(m.reasons) != 2 || m.reasons[1] != "" {
					m.Errorf("the pruner has said %q, want one pause", m.reasons)
				}
			})
		})
	}
}

func TestDiskWithNothingToPruneDelaysNoOther(t *testing.T) {
	for name, jobs := range map[string]int{"jobs wait": 1, "jobs continue": 0} {
		t.Run(name, func(t *testing.T) {
			runOnMachine(t, func(m *machine) {
				m.addCache("a/images", 10).disk.write(share(95, 0))
				results := m.addCache("b/results", 10)
				results.addItems(2, share(40, 0), day)
				m.running = jobs
				m.startPruner()
				m.update(func() { results.disk.write(share(15, 0)) })
				m.pass(2 * time.Second)
				m.wantItems(results, 1)
			})
		})
	}
}

// A job that was granted before the worker stopped taking jobs can take the place of one that ends.
func TestPrunerNoticesAJobsEndWhileAnotherBegins(t *testing.T) {
	runOnMachine(t, func(m *machine) {
		results := m.addCache("a/results", 10)
		results.addItems(1, share(95, 0), 0)
		results.items[0].isInUse = true
		m.running = 1
		build := m.pruner.StartWatch(results.dir)
		m.startPruner()
		if !slices.ContainsFunc(m.reasons, func(why string) bool { return strings.Contains(why, "waiting for running jobs") }) {
			m.Errorf("the pruner has said %q", m.reasons)
		}
		m.update(func() { results.items[0].isInUse = false })
		build.Stop()
		m.pass(2 * time.Second)
		m.wantReady()
	})
}

// A directory with a project quota has a size and free space of its own, although it is on the same file system.
func TestCacheWithAQuotaIsPrunedAlone(t *testing.T) {
	runOnMachine(t, func(m *machine) {
		clones, results := m.addCache("a/clones", 0), m.addCache("quota/results", 10)
		clones.addItems(1, share(1, 0), 2*day)
		results.addItems(2, share(46, 0), day)
		isSameDisk = func(string, string) bool { return true }
		statDisk = func(dir string) (osfile.Disk, error) {
			disk, err := m.statDisk(dir)
			if dir == clones.dir {
				disk.Size *= 2
			}
			return disk, err
		}
		m.startPruner()
		m.pass(time.Second)
		m.wantItems(clones, 1)
		m.wantItems(results, 1)
		m.wantReady()
	})
}
