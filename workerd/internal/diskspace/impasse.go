package diskspace

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

const (
	// repruneInterval is how soon caches are pruned again even if no job has ended, since other
	// programs may use the caches too.
	repruneInterval = 5 * time.Minute
	// futileRetryInterval is how soon caches are pruned again after pruning everything freed too little.
	futileRetryInterval = time.Hour
)

// shortDisk is a disk that is short of space.
type shortDisk struct {
	dir    string // that of its first cache, whichever was found short
	short  Cache  // the one that was found short; the disk is measured there
	why    string
	caches []Cache
}

func (p *Pruner) findShortDisks() (disks []shortDisk) {
	isListed := func(c Cache) bool {
		return slices.ContainsFunc(listCaches(disks), func(other Cache) bool { return other.Dir == c.Dir })
	}
	for _, c := range p.Caches {
		why := p.cacheShortage(c)
		if why == "" || isListed(c) {
			continue
		}
		caches := slices.DeleteFunc(slices.Clone(p.Caches), func(other Cache) bool { return isListed(other) || !p.sharesShortage(other, c) })
		disks = append(disks, shortDisk{dir: caches[0].Dir, short: c, why: why, caches: caches})
	}
	return disks
}

// sharesShortage reports whether a cache is on the disk of one that is short. It may have room at this moment, since
// jobs write and delete. But a directory with a quota has another size, and counts as a disk of its own.
func (p *Pruner) sharesShortage(c, short Cache) bool {
	if c.Dir == short.Dir {
		return true
	}
	return isSameDisk(c.Dir, short.Dir) && (takeSample(c.Dir).disk.Size == takeSample(short.Dir).disk.Size || !p.hasRoom(c))
}

func listCaches(disks []shortDisk) (caches []Cache) {
	for _, d := range disks {
		caches = append(caches, d.caches...)
	}
	return caches
}

func joinNames(caches []Cache) string {
	var names []string
	for _, c := range caches {
		names = append(names, c.Name)
	}
	return strings.Join(names, ", ")
}

// diskState holds what decides how much can be pruned on a disk.
type diskState struct {
	running             int
	endedBuilds         int64
	isExemptFromPruning bool
}

func (p *Pruner) readState(d shortDisk) diskState {
	return diskState{running: p.Running(), endedBuilds: p.endedBuilds.Load(), isExemptFromPruning: p.isExemptFromPruning(d.short)}
}

// impasse records that a disk is short, although nothing was left to prune there.
type impasse struct {
	at         time.Time
	before     diskState // at the start of that pruning
	hadMinFree bool

	whyWait   string // why no job should start; "": other files fill the disk, and jobs continue
	wasFutile bool   // jobs have continued during this shortage
}

func (p *Pruner) hasMinFree(d shortDisk) bool { return Shortage(d.short.Dir, p.MinFree) == "" }

// recordImpasse decides whether jobs wait for a disk that a pruning has left short.
func (p *Pruner) recordImpasse(d shortDisk, before diskState) {
	last := p.impasses[d.dir]
	next := &impasse{at: time.Now(), before: before, hadMinFree: p.hasMinFree(d), wasFutile: last != nil && last.wasFutile}
	why := cmp.Or(p.cacheShortage(d.short), d.why)
	names := joinNames(d.caches)
	switch {
	case next.hadMinFree && (before.running == 0 || next.wasFutile):
		p.Log.Warn("pruning all caches did not free enough disk space: "+
			"remove other files, or lower the share that must be free; jobs continue", "why", why, "pruned", names)
		next.wasFutile = true
	case before.running > 0:
		next.whyWait = why + ": waiting for running jobs to end, to prune " + names + " again"
	default:
		next.whyWait = why + ": pruning " + names + " was not enough: remove other files"
	}
	p.impasses[d.dir] = next
}

// reviewDisks returns those of the short disks that should be pruned now, and why jobs wait for one of the
// others. It forgets the impasses of disks that are no longer short.
func (p *Pruner) reviewDisks(short []shortDisk) (due []shortDisk, whyWait string) {
	impasses := map[string]*impasse{}
	for _, d := range short {
		last := p.impasses[d.dir]
		if last != nil {
			impasses[d.dir] = last
		}
		if last == nil || p.isWorthPruningAgain(d, last) {
			due = append(due, d)
		} else {
			whyWait = cmp.Or(whyWait, last.whyWait)
		}
	}
	p.impasses = impasses
	return due, whyWait
}

func (p *Pruner) isWorthPruningAgain(d shortDisk, last *impasse) bool {
	now := p.readState(d)
	if last.before.isExemptFromPruning && !now.isExemptFromPruning {
		return true
	}
	if last.whyWait == "" {
		return time.Since(last.at) > futileRetryInterval || !p.hasMinFree(d)
	}
	hasJobEnded := now.running < last.before.running || now.endedBuilds != last.before.endedBuilds
	mayJobsContinue := !last.hadMinFree && p.hasMinFree(d)
	return hasJobEnded || mayJobsContinue || time.Since(last.at) >= repruneInterval
}
