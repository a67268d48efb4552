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

// spareDataHistory records the removals from one Spare.
type spareDataHistory struct {
	last  time.Time
	freed room // by all of them
}

// spareDataCheckInterval is so short that a build cannot write several GiB between two checks.
const spareDataCheckInterval = 500 * time.Millisecond

// watchSpareData gives spare data up as builds or other programs need its room, until ctx ends.
func (p *Pruner) watchSpareData(ctx context.Context) {
	for retry.Sleep(ctx, spareDataCheckInterval) == nil {
		p.pruneSpareData(ctx, p.hasRoom)
	}
}

// MakeRoomForSpareData gives up spare data where room is short. It describes what dir's disk then lacks for new spare
// data that needs minFree bytes free, or returns "".
func (p *Pruner) MakeRoomForSpareData(dir string, minFree int64) string {
	p.pruneSpareData(context.Background(), p.hasRoom)
	return cmp.Or(Shortage(dir, minFree), p.cacheShortage(Cache{Dir: dir}))
}

func (p *Pruner) hasRoom(c Cache) bool { return p.cacheShortage(c) == "" }

// pruneSpareData removes spare data until its own MinFree is reached, and enough returns true for its disk.
func (p *Pruner) pruneSpareData(ctx context.Context, enough func(Cache) bool) {
	p.pruningSpareData.Lock()
	defer p.pruningSpareData.Unlock()
	for i, s := range p.SpareData {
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
		if p.spareDataHistories == nil {
			p.spareDataHistories = map[int]spareDataHistory{}
		}
		p.spareDataHistories[i] = spareDataHistory{last: time.Now(), freed: p.spareDataHistories[i].freed.plus(freed)}
	}
}

// measureRoomWithoutSpareData is like measureRoom, but its result does not grow when spare data is removed.
func (p *Pruner) measureRoomWithoutSpareData(dir string) room {
	p.pruningSpareData.Lock()
	defer p.pruningSpareData.Unlock()
	free := measureRoom(dir)
	for i, history := range p.spareDataHistories {
		if isSameDisk(p.SpareData[i].Dir, dir) {
			free = free.minus(history.freed)
		}
	}
	return free
}

// hasSpareDataEarnedRepeat reports whether a build that began at some time has met spare data on dir's disk
// that its next attempt would not meet. Free space cannot tell: the build may have used that room at once.
func (p *Pruner) hasSpareDataEarnedRepeat(began time.Time, dir string) bool {
	p.pruningSpareData.Lock()
	defer p.pruningSpareData.Unlock()
	for i, history := range p.spareDataHistories {
		if s := p.SpareData[i]; !s.EarnsNoRepeat && history.last.After(began) && isSameDisk(s.Dir, dir) {
			return true
		}
	}
	return false
}
