package diskspace

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/retry"
)

// Run checks the disks once in a checkInterval. A disk is short if it has less free space than its caches
// require. Spare data, which is kept only while there is ample room, goes first, and no job waits for that.
// If the disk is still short, Why stops new jobs, and the caches are pruned to a goal: the required free
// space plus a margin.
//
// A pruning that leaves the disk short is recorded as an impasse. The impasse says whether jobs go on, and
// keeps Run from pruning that disk again until something has changed or some time has passed.

// Cache is data that jobs leave on disk to speed up later ones.
type Cache struct {
	Name        string  // for logs, such as "BuildKit's cache"
	Dir         string  // a directory on the cache's disk
	FreePercent float64 // percent of bytes and of inodes that should be free on that disk
	// Prune removes data that no running build needs and that was not used for the given
	// time. It may stop once enough returns true, and may take minutes.
	Prune func(ctx context.Context, unused time.Duration, enough func() bool) error
}

// Pruner is the disk pruner: it keeps space free on the disks of caches. When a disk runs
// short, it prunes all caches there, least recently used data first, and no new job should
// start until enough is free. If running jobs use the rest, it prunes again as they end.
// If other files fill the disk, jobs keep running as long as MinFree bytes are free.
type Pruner struct {
	Caches    []Cache
	SpareData []Spare
	MinFree   int64      // bytes that must always be free on each cache's disk
	Running   func() int // how many jobs run
	Log       hclog.Logger
	Took      func(time.Duration) // called with the time for which no job could start; may be nil
	// AwaitDeletions, if set, waits for deletions that are already under way. They may free enough
	// space, so that no cache has to be pruned.
	AwaitDeletions func(context.Context)

	impasses     map[string]*impasse // by shortDisk.dir; only Run uses it
	refusesSince time.Time           // when Why last stopped returning ""; only Run uses it

	sampler       Sampler      // for the watches of all builds
	endedBuilds   atomic.Int64 // counts the watches that have stopped
	makingRoom    sync.Mutex
	lastResortAt  time.Time // when a LastResort last removed something; guarded by makingRoom
	lastResortDir string

	pruningSpareData   sync.Mutex
	spareDataHistories map[int]spareDataHistory // by index in SpareData; guarded by pruningSpareData

	mu        sync.Mutex
	why       string
	emptyings []*emptying // those within the last emptyInterval
}

const (
	// checkInterval is how often the disks are checked.
	checkInterval = time.Second
	// pruneTimeout is how long jobs may wait for a cache to be pruned.
	pruneTimeout = 10 * time.Minute
)

// pruneAges are the idle times above which data is pruned, in successive passes. Within a pass, the
// first cache loses everything before the next loses anything, and a busy worker can fill its disk in minutes.
var pruneAges = []time.Duration{7 * 24 * time.Hour, 24 * time.Hour, time.Hour, 15 * time.Minute, 4 * time.Minute, time.Minute, 0}

// Why returns the reason why no new job should start, or "". It never blocks.
func (p *Pruner) Why() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.why
}

// Run keeps space free until ctx ends. It calls changed whenever Why returns something
// new.
func (p *Pruner) Run(ctx context.Context, changed func()) {
	var watching sync.WaitGroup
	defer watching.Wait()
	watching.Go(func() { p.watchSpareData(ctx) })
	defer p.setReason("", changed)
	for ctx.Err() == nil {
		p.pruneSpareData(ctx, p.hasRoom)
		due, whyWait := p.reviewDisks(p.findShortDisks())
		if len(due) == 0 {
			p.setReason(whyWait, changed)
			_ = retry.Sleep(ctx, checkInterval) // the loop's condition sees the end of ctx
			continue
		}
		if p.Why() == "" {
			p.setReason(due[0].why+": pruning "+joinNames(listCaches(due)), changed)
		}
		p.pruneDisks(ctx, due)
	}
}

// pruneDisks prunes some disks once, and records an impasse for each on which that has not helped.
func (p *Pruner) pruneDisks(ctx context.Context, disks []shortDisk) {
	goals := map[string]*goal{}
	states := map[string]diskState{}
	for _, d := range disks {
		states[d.dir] = p.readState(d)
		g := p.newGoal(d.short)
		for _, c := range d.caches {
			goals[c.Dir] = g
		}
	}
	if p.AwaitDeletions != nil {
		p.AwaitDeletions(ctx)
	}
	p.pruneSpareData(ctx, func(spare Cache) bool {
		i := slices.IndexFunc(disks, func(d shortDisk) bool { return isSameDisk(d.dir, spare.Dir) })
		return i < 0 || p.isExemptFromPruning(spare) || goals[disks[i].dir].hasMargin()
	})
	p.pruneOldestFirst(ctx, listCaches(disks), pruneRule{
		mayBegin: func(c Cache) bool { return !goals[c.Dir].hasRoom() && !p.isExemptFromPruning(c) },
		isDone:   func(c Cache) bool { return goals[c.Dir].hasMargin() || p.isExemptFromPruning(c) },
	})
	if ctx.Err() != nil {
		return
	}
	for _, d := range disks {
		// If the disk has had room at any time, its caches may have stopped early. They are not empty, even
		// if a job has used that room up again.
		if g := goals[d.dir]; g.hasRoom() || g.hasHadRoom() {
			p.Log.Info("pruned caches to free disk space")
			delete(p.impasses, d.dir)
		} else {
			p.recordImpasse(d, states[d.dir])
		}
	}
}

// pruneRule says how far to prune caches.
type pruneRule struct {
	mayBegin  func(Cache) bool // asked before each pass of a cache
	isDone    func(Cache) bool // asked during the pass
	keepSince time.Time        // data that was used since then is kept; zero: none is
}

// pruneOldestFirst prunes caches in one pass for each of pruneAges.
func (p *Pruner) pruneOldestFirst(ctx context.Context, caches []Cache, rule pruneRule) {
	failed := map[string]bool{}
	for _, age := range pruneAges {
		for _, c := range caches {
			if failed[c.Name] || !rule.mayBegin(c) {
				continue
			}
			unused := age
			if !rule.keepSince.IsZero() {
				unused = max(age, time.Since(rule.keepSince))
			}
			if err := pruneCache(ctx, c, unused, rule.isDone); err != nil && ctx.Err() == nil {
				p.Log.Warn("could not prune cache", "cache", c.Name, "error", err)
				failed[c.Name] = true
			}
		}
	}
}

func pruneCache(ctx context.Context, c Cache, unused time.Duration, enough func(Cache) bool) error {
	ctx, cancel := context.WithTimeoutCause(ctx, pruneTimeout, errors.New("it took longer than "+pruneTimeout.String()))
	defer cancel()
	return c.Prune(ctx, unused, func() bool { return enough(c) })
}

func (p *Pruner) setReason(why string, changed func()) {
	p.mu.Lock()
	before := p.why
	p.why = why
	p.mu.Unlock()
	if why == before {
		return
	}
	changed()
	if before == "" {
		p.refusesSince = time.Now()
	} else if why == "" && p.Took != nil {
		p.Took(time.Since(p.refusesSince))
	}
}

// cacheShortage describes what a cache's disk lacks, or returns "" if it has enough.
func (p *Pruner) cacheShortage(c Cache) string {
	return takeSample(c.Dir).describeCacheShortage(p.requiredFreePercent(c), p.MinFree)
}

func (s diskSample) describeCacheShortage(percent float64, minFree int64) string {
	switch free := findRoom(s.disk); {
	case s.err != nil:
		return "" // the code that uses the disk reports the error
	case free.bytes < percent:
		return fmt.Sprintf("the disk of %s is %.1f%% free, at least %g%% required", s.dir, free.bytes, percent)
	case free.inodes < percent:
		return fmt.Sprintf("the disk of %s has %.1f%% of its inodes free, at least %g%% required", s.dir, free.inodes, percent)
	}
	return s.describeShortage(minFree)
}

// requiredFreePercent returns the largest FreePercent of all caches on c's disk. If each cache used
// its own, one cache would be emptied while another keeps growing.
func (p *Pruner) requiredFreePercent(c Cache) float64 {
	largest := c.FreePercent
	for _, other := range p.Caches {
		if other.FreePercent > largest && isSameDisk(c.Dir, other.Dir) {
			largest = other.FreePercent
		}
	}
	return largest
}

// FreePercent returns the free share of a directory's disk for users other than root, in
// percent. A file system without an inode count has 100 % of them free.
func FreePercent(dir string) (bytes, inodes float64, err error) {
	disk, err := statDisk(dir)
	if err != nil {
		return 0, 0, fmt.Errorf("read free space of %s: %w", dir, err)
	}
	free := findRoom(disk)
	return free.bytes, free.inodes, nil
}
