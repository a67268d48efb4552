package diskspace

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/fsutil"
	"github.com/weirbuild/weir/internal/retry"
)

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
	Caches  []Cache
	Spares  []Spare
	MinFree int64      // bytes that must always be free on each cache's disk
	Running func() int // how many jobs run
	Log     hclog.Logger
	Took    func(time.Duration) // called with the time for which no job could start; may be nil
	// AwaitDeletions, if set, waits for deletions that are already under way. They may free enough
	// space, so that no cache has to be pruned.
	AwaitDeletions func(context.Context)

	futileAt time.Time // the last time that pruning everything freed too little; zero once enough is free

	sampler       Sampler // for the watches of all builds
	makingRoom    sync.Mutex
	lastResortAt  time.Time // when a LastResort last removed something; guarded by makingRoom
	lastResortDir string

	pruningSpares   sync.Mutex
	lastSpareDir    string    // where spare data was last removed
	lastSparePruned time.Time // when that was

	mu        sync.Mutex
	why       string
	emptyings []*emptying // those within the last emptyInterval
}

const (
	// checkInterval is how often the disks are checked.
	checkInterval = 10 * time.Second
	// recheckInterval is how often MinFree is checked, and everything while a disk is short of space.
	recheckInterval = time.Second
	// repruneInterval is how soon caches are pruned again even if no job has ended, since other
	// programs may use the caches too.
	repruneInterval = 5 * time.Minute
	// futileRetryInterval is how soon caches are pruned again after pruning everything freed too little.
	futileRetryInterval = time.Hour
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
	watching.Go(func() { p.watchSpares(ctx) })
	for ctx.Err() == nil {
		p.pruneSpares(ctx, p.hasRoom)
		short, caches := p.findShortage()
		if short == "" {
			p.futileAt = time.Time{}
		} else if time.Since(p.futileAt) > futileRetryInterval || !p.hasMinFree() {
			begun := time.Now()
			p.setReason(short+": pruning "+caches, changed)
			p.pruneUntilFree(ctx, changed)
			p.setReason("", changed)
			if p.Took != nil {
				p.Took(time.Since(begun))
			}
		}
		p.awaitNextCheck(ctx)
	}
}

// awaitNextCheck returns early if less than MinFree is free, since the worker then starts no jobs.
func (p *Pruner) awaitNextCheck(ctx context.Context) {
	for range checkInterval / recheckInterval {
		if retry.Sleep(ctx, recheckInterval) != nil || !p.hasMinFree() {
			return
		}
	}
}

// pruneUntilFree prunes until enough is free, or the caches are empty, or ctx ends.
func (p *Pruner) pruneUntilFree(ctx context.Context, changed func()) {
	for {
		running := p.Running()
		p.pruneByAge(ctx)
		short, caches := p.findShortage()
		switch {
		case ctx.Err() != nil:
			return
		case short == "":
			p.Log.Info("pruned caches to free disk space")
			return
		case p.hasMinFree() && (running == 0 || !p.futileAt.IsZero()):
			p.Log.Warn("pruning all caches did not free enough disk space: "+
				"remove other files, or lower the share that must be free; jobs continue", "why", short, "pruned", caches)
			p.futileAt = time.Now()
			return
		case running > 0:
			p.setReason(short+": waiting for running jobs to end, to prune "+caches+" again", changed)
		default:
			p.setReason(short+": pruning "+caches+" was not enough: remove other files", changed)
		}
		p.waitForChange(ctx, running)
	}
}

// hasMinFree reports whether each disk has MinFree bytes free.
func (p *Pruner) hasMinFree() bool {
	return !slices.ContainsFunc(p.Caches, func(c Cache) bool { return Shortage(c.Dir, p.MinFree) != "" })
}

// waitForChange waits until enough is free, or MinFree is reached, or a job has finished and may have
// left something to prune.
func (p *Pruner) waitForChange(ctx context.Context, running int) {
	hasLeast := p.hasMinFree()
	for again := time.Now().Add(repruneInterval); ctx.Err() == nil && time.Now().Before(again); {
		_ = retry.Sleep(ctx, recheckInterval)
		if short, _ := p.findShortage(); short == "" || p.Running() < running || (!hasLeast && p.hasMinFree()) {
			return
		}
	}
}

// pruneByAge removes cached data until enough is free, or only data in use is left.
func (p *Pruner) pruneByAge(ctx context.Context) {
	if p.AwaitDeletions != nil {
		p.AwaitDeletions(ctx)
	}
	p.pruneOldestFirst(ctx, func(c Cache) bool { return p.hasRoom(c) || p.isSpared(c) }, time.Time{})
}

// pruneOldestFirst prunes each cache until enough returns true for it. It keeps what was used since
// keepSince, unless that is zero.
func (p *Pruner) pruneOldestFirst(ctx context.Context, enough func(Cache) bool, keepSince time.Time) {
	p.pruneSpares(ctx, enough)
	failed := map[string]bool{}
	for _, age := range pruneAges {
		for _, c := range p.Caches {
			if failed[c.Name] || enough(c) {
				continue
			}
			unused := age
			if !keepSince.IsZero() {
				unused = max(age, time.Since(keepSince))
			}
			if err := pruneCache(ctx, c, unused, enough); err != nil && ctx.Err() == nil {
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
	same := why == p.why
	p.why = why
	p.mu.Unlock()
	if !same {
		changed()
	}
}

// findShortage describes the first disk that is short of space, and names the caches on all such
// disks.
func (p *Pruner) findShortage() (why, caches string) {
	var names []string
	for _, c := range p.Caches {
		if short := p.cacheShortage(c); short != "" {
			why, names = cmp.Or(why, short), append(names, c.Name)
		}
	}
	return why, strings.Join(names, ", ")
}

// cacheShortage describes what a cache's disk lacks, or returns "" if it has enough.
func (p *Pruner) cacheShortage(c Cache) string {
	bytes, inodes, err := FreePercent(c.Dir)
	wanted := p.requiredFreePercent(c)
	switch {
	case err != nil:
		return "" // the code that uses the disk reports the error
	case bytes < wanted:
		return fmt.Sprintf("the disk of %s is %.1f%% free, at least %g%% required", c.Dir, bytes, wanted)
	case inodes < wanted:
		return fmt.Sprintf("the disk of %s has %.1f%% of its inodes free, at least %g%% required", c.Dir, inodes, wanted)
	}
	return Shortage(c.Dir, p.MinFree)
}

// requiredFreePercent returns the largest FreePercent of all caches on c's disk. If each cache used
// its own, one cache would be emptied while another keeps growing.
func (p *Pruner) requiredFreePercent(c Cache) float64 {
	most := c.FreePercent
	for _, other := range p.Caches {
		if other.FreePercent > most && fsutil.IsSameDisk(c.Dir, other.Dir) {
			most = other.FreePercent
		}
	}
	return most
}

// FreePercent returns the free share of a directory's disk for users other than root, in
// percent. A file system without an inode count has 100 % of them free.
func FreePercent(dir string) (bytes, inodes float64, err error) {
	disk, err := fsutil.StatDisk(dir)
	if err != nil {
		return 0, 0, fmt.Errorf("read free space of %s: %w", dir, err)
	}
	bytes, inodes = 100, 100
	if disk.Size > 0 {
		bytes = 100 * float64(disk.Free) / float64(disk.Size)
	}
	if disk.Inodes > 0 {
		inodes = 100 * float64(disk.FreeInodes) / float64(disk.Inodes)
	}
	return bytes, inodes, nil
}
