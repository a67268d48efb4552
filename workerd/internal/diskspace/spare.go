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
	for _, s := range p.Spares {
		isDone := func() bool {
			return ctx.Err() != nil || (Shortage(s.Dir, s.MinFree) == "" && enough(Cache{Dir: s.Dir}))
		}
		if !isDone() && s.Prune(isDone) {
			p.lastSpareDir, p.lastSparePruned = s.Dir, time.Now()
		}
	}
}

// hasPrunedSparesSince reports whether a build that began at some time has met spare data on dir's disk
// that is gone now.
func (p *Pruner) hasPrunedSparesSince(began time.Time, dir string) bool {
	p.pruningSpares.Lock()
	defer p.pruningSpares.Unlock()
	return p.lastSparePruned.After(began) && isSameDisk(p.lastSpareDir, dir)
}
