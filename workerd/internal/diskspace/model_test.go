package diskspace

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
)

var (
	firstSeed = flag.Uint64("seed", 1, "the first `seed` of TestHistories")
	histories = flag.Uint64("histories", usualHistories, "the `number` of histories in TestHistories")
)

const (
	usualHistories = 12
	historyLength  = 100 * time.Minute
	stepInterval   = 500*time.Millisecond + 1 // odd, like removalTime
	slots          = 4
)

// TestHistories runs the pruner beside random builds and other programs. The rules are in rules_test.go.
func TestHistories(t *testing.T) {
	seen, played := map[string]bool{}, 0
	count := testenv.Shrink(t, *histories, 1)
	for seed := *firstSeed; seed < *firstSeed+count; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			runOnMachine(t, func(m *machine) { newHistory(m, seed, seen).run() })
			played++
		})
	}
	for _, situation := range situations {
		if played >= usualHistories && !t.Failed() && !seen[situation] {
			t.Errorf("no history has reached the situation %q", situation)
		}
	}
}

// history plays a worker and its machine's other programs. The machine's lock guards it.
type history struct {
	*machine
	random *rand.Rand
	began  time.Time
	events []string
	seen   map[string]bool // see situations

	disks  []*modelDisk
	builds []*modelBuild
	isBusy bool

	failures chan *modelBuild // handled one by one, since the fake clock stands still while one waits for a lock

	suspected map[string]time.Time // since when each wrong state has lasted
	readyAt   time.Time            // the last step in which the worker took jobs
	sparedAt  time.Time            // the last step in which maySpare was true for some disk
}

type modelDisk struct {
	*fakeDisk
	diskRules
	limit  float64 // percent
	others Amount  // the files of other programs

	// temporary is the size of a file that comes and goes between any two looks at the disk.
	temporary  Amount
	flicker    *rand.PCG
	lastLookAt time.Time
}

type modelBuild struct {
	disk    *modelDisk
	watch   *Watch
	began   time.Time
	atStart Amount // the disk's free space

	rate, written Amount // rate is for one step
	stepsLeft     int    // negative for an oversized build
	store         *fakeStore
	uses          *item // may be nil
	hasFailed     bool
}

// spareMinFree is the percentage of a disk below which spare data goes.
const spareMinFree = 4

func newHistory(m *machine, seed uint64, seen map[string]bool) *history {
	h := &history{
		machine: m, random: rand.New(rand.NewPCG(seed, 0)), began: time.Now(), seen: seen,
		failures: make(chan *modelBuild, slots), suspected: map[string]time.Time{},
	}
	for _, name := range []string{"a", "b"}[:1+h.random.IntN(2)] {
		h.addDisk(name)
	}
	m.onStat, m.onRemove = h.lookAtDisk, h.checkRemoval
	return h
}

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// randomShare returns up to some percent of a disk: mostly bytes, or mostly inodes.
func (h *history) randomShare(limit float64) Amount {
	large := limit * h.random.Float64()
	small := large * h.random.Float64()
	return pick(h.random, share(large, small), share(large, small), share(small, large))
}

func (h *history) addDisk(name string) {
	percent := pick(h.random, 0.0, 10, 10, 30)
	clones, results := h.addCache(name+"/clones", 0), h.addCache(name+"/results", percent)
	h.addSpare(Spare{Dir: name + "/spares", MinFree: share(spareMinFree, 0).Bytes})
	d := &modelDisk{fakeDisk: results.disk, limit: max(percent, 0.25), flicker: rand.NewPCG(0, 0)}
	d.temporary = h.randomShare(pick(h.random, 0, 0.1, 2))
	d.others = d.write(h.randomShare(70))
	for age := 10 * day; d.free.Covers(share(percent+1, percent+1)); age -= age / 50 {
		pick(h.random, clones, results, results, results).addItems(1, h.randomShare(0.5), age)
	}
	h.disks = append(h.disks, d)
	h.record("disk %s: limit %v %%, free %s, temporary file %s", name, d.limit, formatShare(d.free), formatShare(d.temporary))
}

func formatShare(a Amount) string {
	return fmt.Sprintf("%.2f/%.2f %%", 100*float64(a.Bytes)/float64(diskSize.Bytes), 100*float64(a.Inodes)/float64(diskSize.Inodes))
}

func (h *history) record(format string, args ...any) {
	h.events = append(h.events, fmt.Sprintf("%v: ", time.Since(h.began).Round(time.Millisecond))+fmt.Sprintf(format, args...))
}

func (h *history) findDisk(disk *fakeDisk) *modelDisk {
	return h.disks[slices.IndexFunc(h.disks, func(d *modelDisk) bool { return d.fakeDisk == disk })]
}

// lookAtDisk returns the free space that the pruner sees.
func (h *history) lookAtDisk(disk *fakeDisk) Amount {
	d := h.findDisk(disk)
	if now := time.Now(); !now.Equal(d.lastLookAt) { // so the order of goroutines at one moment does not matter later
		d.lastLookAt = now
		d.flicker.Seed(uint64(now.UnixNano()), 0)
	}
	free := d.free
	if d.flicker.Uint64()%2 == 0 {
		free = d.findLeastFree()
	}
	d.noteShortage(free)
	return free
}

// findLeastFree returns the free space while the temporary file exists.
func (d *modelDisk) findLeastFree() Amount {
	free := d.free.Minus(d.temporary)
	return Amount{max(0, free.Bytes), max(0, free.Inodes)}
}

func (h *history) run() {
	var handling sync.WaitGroup
	handling.Go(h.handleFailures)
	h.startPruner()
	for time.Since(h.began) < historyLength && !h.Failed() {
		h.pass(stepInterval)
		h.update(h.checkState)
		h.update(h.checkWait)
		h.update(h.changeOtherFiles)
		for _, b := range h.advanceBuilds() {
			h.endBuild(b)
		}
		if b := h.chooseBuild(); b != nil {
			b.watch = h.pruner.StartWatch(b.store.dir)
		}
	}
	close(h.failures)
	handling.Wait()
	for _, b := range slices.Clone(h.builds) {
		h.endBuild(b)
	}
	h.update(func() { h.onRemove = nil })
}

// happensEvery returns true about once in an interval, if it is called in each step.
func (h *history) happensEvery(interval time.Duration) bool {
	return h.random.Int64N(int64(interval/stepInterval)) == 0
}

func (h *history) changeOtherFiles() {
	for _, d := range h.disks {
		switch {
		case h.happensEvery(10 * time.Minute):
			d.others = d.others.Plus(d.write(h.randomShare(pick(h.random, 5.0, 5, 20, 100))))
		case h.happensEvery(8 * time.Minute):
			removed := Amount{d.others.Bytes / 2, d.others.Inodes / 2}
			d.release(removed)
			d.others = d.others.Minus(removed)
		default:
			continue
		}
		h.record("disk %s: other programs have %s", d.name, formatShare(d.others))
	}
}

// chooseBuild may begin a build. The caller must start its watch.
func (h *history) chooseBuild() *modelBuild {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.isBusy {
		h.isBusy = !h.happensEvery(time.Minute)
	} else {
		h.isBusy = h.happensEvery(3 * time.Minute)
	}
	isOversized := h.happensEvery(12 * time.Minute)
	isWanted := isOversized || (h.isBusy && h.happensEvery(2*time.Second))
	if !isWanted || len(h.builds) == slots || h.pruner.Why() != "" || !h.haveAllMinFree() {
		return nil
	}
	d := pick(h.random, h.disks...)
	b := &modelBuild{disk: d, began: time.Now(), atStart: d.findLeastFree(), store: pick(h.random, d.stores...)}
	b.rate, b.stepsLeft = h.randomShare(pick(h.random, 0.02, 0.2)), 1+h.random.IntN(40)
	if isOversized {
		b.rate, b.stepsLeft = share(pick(h.random, 1.0, 5, 100), 0), -1
		h.record("disk %s: an oversized build begins with %s", d.name, formatShare(d.free))
	}
	if unused := b.store.findUnused(time.Now()); unused >= 0 && !b.store.isSpare {
		b.uses = b.store.items[unused]
		b.uses.isInUse = true
	}
	h.builds = append(h.builds, b)
	h.running++
	return b
}

// advanceBuilds lets each build write, and returns those that have succeeded.
func (h *history) advanceBuilds() (ended []*modelBuild) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, b := range h.builds {
		if b.hasFailed {
			continue
		}
		written := b.disk.write(b.rate)
		b.written = b.written.Plus(written)
		b.stepsLeft--
		if written != b.rate {
			b.hasFailed = true
			h.failures <- b
		} else if b.stepsLeft == 0 {
			ended = append(ended, b)
		}
	}
	return ended
}

// failedBuildKey finds the build for which caches are pruned in a context.
type failedBuildKey struct{}

func (h *history) handleFailures() {
	for b := range h.failures {
		<-time.After(time.Millisecond) // let the step end first
		var isFirst bool
		h.update(func() { isFirst = h.noteFailure(b) })
		failForSpace(context.WithValue(h.Context(), failedBuildKey{}, b), b.watch, b.store.dir)
		h.update(func() { h.noteRoomMade(b, isFirst) })
		h.endBuild(b)
	}
}

// endBuild keeps the files of a build that has succeeded, and removes those of others.
func (h *history) endBuild(b *modelBuild) {
	h.update(func() {
		if b.uses != nil {
			b.store.items = slices.DeleteFunc(b.store.items, func(it *item) bool { return it == b.uses })
			b.store.items = append(b.store.items, &item{size: b.uses.size, used: time.Now()})
		}
		b.disk.release(b.written)
		if !b.hasFailed {
			b.store.addItems(4, Amount{b.written.Bytes / 4, b.written.Inodes / 4}, 0)
		}
	})
	b.watch.Stop()
	h.update(func() {
		h.builds = slices.DeleteFunc(h.builds, func(other *modelBuild) bool { return other == b })
		h.running--
	})
}
