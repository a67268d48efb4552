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
	dir    string // that of its first cache
	why    string
	caches []Cache
}

func (p *Pruner) findShortDisks() (disks []shortDisk) {
	for _, c := range p.Caches {
		isOnDisk := func(dir string) bool { return dir == c.Dir || isSameDisk(dir, c.Dir) }
		why := p.cacheShortage(c)
		if why == "" || slices.ContainsFunc(disks, func(d shortDisk) bool { return isOnDisk(d.dir) }) {
			continue
		}
		caches := slices.DeleteFunc(slices.Clone(p.Caches), func(other Cache) bool { return !isOnDisk(other.Dir) })
		disks = append(disks, shortDisk{dir: caches[0].Dir, why: why, caches: caches})
	}
	return disks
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
	running     int
	endedBuilds int64
	isSpared    bool
}

func (p *Pruner) readState(d shortDisk) diskState {
	return diskState{running: p.Running(), endedBuilds: p.endedBuilds.Load(), isSpared: p.isSpared(d.caches[0])}
}

// impasse records that a disk is short, although nothing was left to prune there.
type impasse struct {
	at         time.Time
	before     diskState // at the start of that pruning
	hadMinFree bool

	whyWait   string // why no job should start; "": other files fill the disk, and jobs continue
	wasFutile bool   // jobs have continued during this shortage
}

func (p *Pruner) hasMinFree(d shortDisk) bool { return Shortage(d.dir, p.MinFree) == "" }

// recordImpasse decides whether jobs wait for a disk that a pruning has left short.
func (p *Pruner) recordImpasse(d shortDisk, before diskState) {
	last := p.impasses[d.dir]
	next := &impasse{at: time.Now(), before: before, hadMinFree: p.hasMinFree(d), wasFutile: last != nil && last.wasFutile}
	why, names := cmp.Or(p.cacheShortage(d.caches[0]), d.why), joinNames(d.caches)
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
	if last.before.isSpared && !now.isSpared {
		return true
	}
	if last.whyWait == "" {
		return time.Since(last.at) > futileRetryInterval || !p.hasMinFree(d)
	}
	hasJobEnded := now.running < last.before.running || now.endedBuilds != last.before.endedBuilds
	mayJobsContinue := !last.hadMinFree && p.hasMinFree(d)
	return hasJobEnded || mayJobsContinue || time.Since(last.at) >= repruneInterval
}
