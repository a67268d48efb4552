package diskspace

import (
	"cmp"
	"context"
	"time"

	"github.com/weirbuild/weir/internal/retry"
)

// Spare is data that a worker keeps only while its disk has ample room. It goes before any Cache, and
// no job waits for that.
type Spare struct {
	Dir     string // a directory on its disk
	MinFree int64  // it is kept only while this many bytes are free
	// Prune removes the data, least recently used first, until enough returns true. It reports whether it has removed any.
	Prune func(enough func() bool) bool
	// EarnsNoRepeat is set for data that builds write again before they run, such as checkouts. Its removal gives
	// the next attempt of a build no more room.
	EarnsNoRepeat bool
}

// spareHistory records the removals from one Spare.
type spareHistory struct {
	last  time.Time
	freed room // by all of them
}

// spareCheckInterval is so short that a build cannot write several GiB between two checks.
const spareCheckInterval = 500 * time.Millisecond

// watchSpares gives spare data up as builds or other programs need its room, until ctx ends.
func (p *Pruner) watchSpares(ctx context.Context) {
	for retry.Sleep(ctx, spareCheckInterval) == nil {
		p.pruneSpares(ctx, p.hasRoom)
	}
}

// MakeSpareRoom gives up spare data where room is short. It describes what dir's disk then lacks for new spare
// data that needs minFree bytes free, or returns "".
func (p *Pruner) MakeSpareRoom(dir string, minFree int64) string {
	p.pruneSpares(context.Background(), p.hasRoom)
	return cmp.Or(Shortage(dir, minFree), p.cacheShortage(Cache{Dir: dir}))
}

func (p *Pruner) hasRoom(c Cache) bool { return p.cacheShortage(c) == "" }

// pruneSpares removes spare data until its own MinFree is reached, and enough returns true for its disk.
func (p *Pruner) pruneSpares(ctx context.Context, enough func(Cache) bool) {
	p.pruningSpares.Lock()
	defer p.pruningSpares.Unlock()
	for i, s := range p.Spares {
		isDone := func() bool {
			return ctx.Err() != nil || (Shortage(s.Dir, s.MinFree) == "" && enough(Cache{Dir: s.Dir}))
		}
		if isDone() {
			continue
		}
		before := measureRoom(s.Dir)
		if !s.Prune(isDone) {
			continue
		}
		freed := measureRoom(s.Dir).minus(before).atLeast(room{}) // jobs may have written more meanwhile
		if p.spareHistories == nil {
			p.spareHistories = map[int]spareHistory{}
		}
		p.spareHistories[i] = spareHistory{last: time.Now(), freed: p.spareHistories[i].freed.plus(freed)}
	}
}

// measureRoomWithoutSpares is like measureRoom, but its result does not grow when spare data is removed.
func (p *Pruner) measureRoomWithoutSpares(dir string) room {
	p.pruningSpares.Lock()
	defer p.pruningSpares.Unlock()
	free := measureRoom(dir)
	for i, history := range p.spareHistories {
		if isSameDisk(p.Spares[i].Dir, dir) {
			free = free.minus(history.freed)
		}
	}
	return free
}

// haveSparesEarnedRepeat reports whether a build that began at some time has met spare data on dir's disk
// that its next attempt would not meet. Free space cannot tell: the build may have used that room at once.
func (p *Pruner) haveSparesEarnedRepeat(began time.Time, dir string) bool {
	p.pruningSpares.Lock()
	defer p.pruningSpares.Unlock()
	for i, history := range p.spareHistories {
		if s := p.Spares[i]; !s.EarnsNoRepeat && history.last.After(began) && isSameDisk(s.Dir, dir) {
			return true
		}
	}
	return false
}
