package diskspace

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/weirbuild/weir/internal/fsutil"
)

const (
	// emptyInterval is how often failed builds may empty the caches of one disk.
	emptyInterval = time.Hour
	// minGain is the percentage of a disk that pruning must free for another try to be worthwhile.
	minGain = 0.1
)

// room is the free share of a disk, in percent.
type room struct{ bytes, inodes float64 }

func measureRoom(dir string) room {
	bytes, inodes, _ := FreePercent(dir) // a disk that cannot be read has no room
	return room{bytes, inodes}
}

func (r room) plus(other room) room  { return room{r.bytes + other.bytes, r.inodes + other.inodes} }
func (r room) minus(other room) room { return room{r.bytes - other.bytes, r.inodes - other.inodes} }

func (r room) isHalfOf(other room) bool {
	return 2*r.bytes >= other.bytes && 2*r.inodes >= other.inodes
}

// emptying records that a failed build has emptied the caches of a disk.
type emptying struct {
	dir  string
	at   time.Time
	room room // what a build had after that

	roomyBuilds atomic.Int32 // running builds that began with half of that room: no cache is pruned for them
}

// findEmptying returns the emptying of a directory's disk within the last emptyInterval, or nil.
func (p *Pruner) findEmptying(dir string) *emptying {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.emptyings = slices.DeleteFunc(p.emptyings, func(e *emptying) bool { return time.Since(e.at) > emptyInterval })
	for _, e := range p.emptyings {
		if fsutil.IsSameDisk(e.dir, dir) {
			return e
		}
	}
	return nil
}

// isSpared reports whether a cache stays although its disk is short, since a running build has had its room.
func (p *Pruner) isSpared(c Cache) bool {
	last := p.findEmptying(c.Dir)
	return last != nil && last.roomyBuilds.Load() > 0
}

// StartWatch watches the disks of all caches during a build. The caller must stop the Watch.
func (p *Pruner) StartWatch() *Watch {
	var dirs []string
	for _, c := range p.Caches {
		dirs = append(dirs, c.Dir)
	}
	w := StartWatch(dirs...)
	w.pruner = p
	for _, d := range w.disks {
		if last := p.findEmptying(d.dir); last != nil && d.atStart.isHalfOf(last.room) {
			last.roomyBuilds.Add(1)
			w.countedIn = append(w.countedIn, last)
		}
	}
	return w
}

// MakeRoom prunes the caches on a directory's disk, which the build has found full. It reports whether the
// build would now have more room than it had. What was used since the build began stays, so its own results
// never count as a gain.
//
// Nobody knows how much the build needs, so all the rest goes. But no disk is enough for some builds. For an
// hour after that, pruning therefore stops once a build would have half of the room that this gave.
func (w *Watch) MakeRoom(ctx context.Context, dir string) bool {
	if w == nil {
		return false
	}
	if d := w.findDisk(dir); d != nil && !w.hasMadeRoom {
		w.hasMadeRoom = w.pruner.pruneForBuild(ctx, d, w.began)
	}
	return w.hasMadeRoom
}

func (p *Pruner) pruneForBuild(ctx context.Context, d *watchedDisk, began time.Time) (hasGained bool) {
	before := measureRoom(d.dir) // builds that fail together share what the first of them frees
	gain := func() room { return measureRoom(d.dir).minus(before) }
	p.makingRoom.Lock()
	defer p.makingRoom.Unlock()
	if p.AwaitDeletions != nil {
		p.AwaitDeletions(ctx)
	}

	last := p.findEmptying(d.dir)
	enough := func() bool { return last != nil && d.atStart.plus(gain()).isHalfOf(last.room) }
	p.pruneOldestFirst(ctx, func(c Cache) bool { return !fsutil.IsSameDisk(c.Dir, d.dir) || enough() }, began)

	gained := gain()
	hasGained = gained.bytes >= minGain || gained.inodes >= minGain
	if last == nil && ctx.Err() == nil {
		e := &emptying{dir: d.dir, at: time.Now(), room: d.atStart.plus(gained)}
		if !hasGained { // Run may have emptied the caches during the build, which then had up to the whole disk
			e.room = room{100, 100}
		}
		p.mu.Lock()
		p.emptyings = append(p.emptyings, e)
		p.mu.Unlock()
	}
	if hasGained {
		p.Log.Warn("pruned caches, since a build has failed on a full disk", "dir", d.dir)
	}
	return hasGained
}
