package diskspace

import (
	"context"
	"path"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/sys/osfile"
)

// diskSize is the size of every imitated disk.
var diskSize = Amount{Bytes: 100 << 30, Inodes: 10_000_000}

// share returns percentages of a disk's bytes and inodes.
func share(bytes, inodes float64) Amount {
	return Amount{int64(bytes * float64(diskSize.Bytes) / 100), int64(inodes * float64(diskSize.Inodes) / 100)}
}

// machine has imitated disks and a real pruner. The directory DISK/NAME is on the disk DISK.
type machine struct {
	*testing.T
	pruner *Pruner

	mu       sync.Mutex // guards the machine, its disks and their stores; the hooks are called with it
	disks    map[string]*fakeDisk
	running  int
	reasons  []string                      // all that Why has returned
	pruning  int                           // calls of Cache.Prune under way
	onStat   func(*fakeDisk) (free Amount) // replaces the disk's free space
	onRemove func(context.Context, *fakeStore, *item)
}

type fakeDisk struct {
	name   string
	free   Amount
	stores []*fakeStore
}

// fakeStore is a cache, or spare data.
type fakeStore struct {
	machine *machine
	disk    *fakeDisk
	dir     string
	isSpare bool
	items   []*item // the least recently used first

	ranOutAt time.Time // when the pruner last asked for more than the store could remove
}

type item struct {
	size    Amount
	used    time.Time
	isInUse bool
}

// runOnMachine runs a test on a fake clock.
func runOnMachine(t *testing.T, test func(*machine)) {
	realStat, realIsSame := statDisk, isSameDisk
	defer func() { statDisk, isSameDisk = realStat, realIsSame }()
	synctest.Test(t, func(t *testing.T) {
		m := &machine{T: t, disks: map[string]*fakeDisk{}}
		m.pruner = &Pruner{Log: hclog.NewNullLogger(), MinFree: share(0.25, 0).Bytes, Running: m.countJobs}
		statDisk = m.statDisk
		isSameDisk = func(a, b string) bool { return path.Dir(a) == path.Dir(b) }
		test(m)
	})
}

func (m *machine) countJobs() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.running
}

func (m *machine) statDisk(dir string) (osfile.Disk, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	d := m.disks[path.Dir(dir)]
	free := d.free
	if m.onStat != nil {
		free = m.onStat(d)
	}
	return osfile.Disk{Size: diskSize.Bytes, Free: free.Bytes, Inodes: uint64(diskSize.Inodes), FreeInodes: uint64(free.Inodes)}, nil
}

func (m *machine) addStore(dir string) *fakeStore {
	name := path.Dir(dir)
	if m.disks[name] == nil {
		m.disks[name] = &fakeDisk{name: name, free: diskSize}
	}
	s := &fakeStore{machine: m, disk: m.disks[name], dir: dir}
	s.disk.stores = append(s.disk.stores, s)
	return s
}

func (m *machine) addCache(dir string, freePercent float64) *fakeStore {
	s := m.addStore(dir)
	m.pruner.Caches = append(m.pruner.Caches, Cache{Name: dir, Dir: dir, FreePercent: freePercent, Prune: s.pruneCache})
	return s
}

// addSpare registers a spare with the other settings of spare.
func (m *machine) addSpare(spare Spare) *fakeStore {
	s := m.addStore(spare.Dir)
	s.isSpare = true
	spare.Prune = s.pruneSpare
	m.pruner.SpareData = append(m.pruner.SpareData, spare)
	return s
}

// startPruner runs the pruner until the test ends.
func (m *machine) startPruner() {
	var running sync.WaitGroup
	m.Cleanup(running.Wait)
	running.Go(func() {
		m.pruner.Run(m.Context(), func() { m.update(func() { m.reasons = append(m.reasons, m.pruner.Why()) }) })
	})
	synctest.Wait()
}

// update calls change with the machine's lock.
func (m *machine) update(change func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change()
}

// pass lets time pass, and the pruner finish what is due by then.
func (m *machine) pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// write takes space from the disk, and returns how much it got. It takes less only if the disk is full.
func (d *fakeDisk) write(size Amount) Amount {
	size = Amount{min(size.Bytes, d.free.Bytes), min(size.Inodes, d.free.Inodes)}
	d.free = d.free.Minus(size)
	return size
}

func (d *fakeDisk) release(size Amount) { d.free = d.free.Plus(size) }

// addItems writes items that were last used some time ago. The store must have no newer ones.
func (s *fakeStore) addItems(count int, size Amount, age time.Duration) {
	for range count {
		s.items = append(s.items, &item{size: s.disk.write(size), used: time.Now().Add(-age)})
	}
}

func (s *fakeStore) findUnused(before time.Time) int {
	return slices.IndexFunc(s.items, func(it *item) bool { return !it.isInUse && !it.used.After(before) })
}

// takeOldest takes an unused item out of the store, or returns nil. Its space is not free yet.
func (s *fakeStore) takeOldest(ctx context.Context, before time.Time) *item {
	s.machine.mu.Lock()
	defer s.machine.mu.Unlock()
	i := s.findUnused(before)
	if i < 0 {
		return nil
	}
	it := s.items[i]
	if s.machine.onRemove != nil {
		s.machine.onRemove(ctx, s, it)
	}
	s.items = slices.Delete(s.items, i, i+1)
	return it
}

// removalTime is how long a cache takes to remove an item. It is odd, so that a removal ends between the ticks of other goroutines.
const removalTime = 30*time.Millisecond + 7

func (s *fakeStore) pruneCache(ctx context.Context, unused time.Duration, enough func() bool) error {
	m, before := s.machine, time.Now().Add(-unused)
	m.update(func() { m.pruning++ })
	defer m.update(func() { m.pruning-- })
	for ctx.Err() == nil && !enough() {
		it := s.takeOldest(ctx, before)
		if it == nil && unused == 0 {
			m.update(func() { s.ranOutAt = time.Now() })
		}
		if it == nil {
			break
		}
		<-time.After(removalTime)
		m.update(func() { s.disk.release(it.size) })
	}
	return nil
}

// pruneSpare takes no time, because the fake clock stands still while a goroutine waits for the pruner's lock.
func (s *fakeStore) pruneSpare(enough func() bool) (hasRemoved bool) {
	for !enough() {
		it := s.takeOldest(context.Background(), time.Now())
		if it == nil {
			break
		}
		s.machine.update(func() { s.disk.release(it.size) })
		hasRemoved = true
	}
	return hasRemoved
}
