package diskspace

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weirbuild/weir/internal/sys/osfile"
)

// This file decides whether a build that has failed on a full disk would have more room in another attempt.
// Three things can give it room:
//
//   - Pruning the caches on that disk. The first such pruning in an emptyInterval is an "emptying", and takes
//     all that the build has not used. Later ones stop at half of the room that the emptying gave.
//   - The removal of spare data during the build. The worker keeps such data only while there is ample room.
//   - If neither has helped, the last resort: removing large, older data that the build itself uses.

const (
	// emptyInterval is how often failed builds may empty the caches of one disk.
	emptyInterval = time.Hour
	// minGain is the percentage of a disk that pruning must free for another attempt of the build
	// to be worthwhile.
	minGain = 0.1
)

// room is the free share of a disk, in percent.
type room struct{ bytes, inodes float64 }

func measureRoom(dir string) room {
	bytes, inodes, _ := FreePercent(dir) // a disk that cannot be read has no room
	return room{bytes, inodes}
}

// findRoom counts all of a disk as free if its file system does not tell its size, or its inodes.
func findRoom(disk osfile.Disk) room {
	free := room{bytes: 100, inodes: 100}
	if disk.Size > 0 {
		free.bytes = 100 * float64(disk.Free) / float64(disk.Size)
	}
	if disk.Inodes > 0 {
		free.inodes = 100 * float64(disk.FreeInodes) / float64(disk.Inodes)
	}
	return free
}

func (r room) plus(other room) room  { return room{r.bytes + other.bytes, r.inodes + other.inodes} }
func (r room) minus(other room) room { return room{r.bytes - other.bytes, r.inodes - other.inodes} }

func (r room) atLeast(other room) room {
	return room{max(r.bytes, other.bytes), max(r.inodes, other.inodes)}
}

func (r room) isWorthARepeat() bool { return r.bytes >= minGain || r.inodes >= minGain }

// emptying records that the caches on a disk were emptied because a build failed for lack of space.
type emptying struct {
	dir string
	at  time.Time

	// running builds that started with at least half of room; Run prunes no cache on this disk for
	// them
	buildsWithRoom atomic.Int32

	mu   sync.Mutex
	room room // the free space that a build would have started with after the emptying
}

// noteStart corrects the emptying's room by that of a later build. The failed build has not measured what
// Pruner.Run removed while it ran.
func (e *emptying) noteStart(free room) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.room = e.room.atLeast(free)
}

func (e *emptying) isHalfOfRoom(free room) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return 2*free.bytes >= e.room.bytes && 2*free.inodes >= e.room.inodes
}

// findEmptying returns the emptying of a directory's disk within the last emptyInterval, or nil.
func (p *Pruner) findEmptying(dir string) *emptying {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.emptyings = slices.DeleteFunc(p.emptyings, func(e *emptying) bool { return time.Since(e.at) > emptyInterval })
	for _, e := range p.emptyings {
		if isSameDisk(e.dir, dir) {
			return e
		}
	}
	return nil
}

// isExemptFromPruning reports whether a cache is exempt from pruning although its disk is short. That is so
// while a build runs that started with at least half of the free space that emptying the caches
// recently gave.
func (p *Pruner) isExemptFromPruning(c Cache) bool {
	last := p.findEmptying(c.Dir)
	return last != nil && last.buildsWithRoom.Load() > 0
}

// StartWatch watches the disks of all caches and of workDir during a build. workDir is named
// separately, since a cache's directory may not exist before its first use. The caller must stop
// the Watch.
func (p *Pruner) StartWatch(workDir string) *Watch {
	var dirs []string
	for _, c := range p.Caches {
		dirs = append(dirs, c.Dir)
	}
	w := p.sampler.StartWatch(append(dirs, workDir)...)
	w.pruner = p
	for _, d := range w.disks {
		last := p.findEmptying(d.dir)
		if last == nil {
			continue
		}
		d.followsFailure = true
		last.noteStart(d.atStart)
		if last.isHalfOfRoom(d.atStart) {
			last.buildsWithRoom.Add(1)
			w.countedIn = append(w.countedIn, last)
		}
	}
	return w
}

// MakeRoom prunes the caches on dir's disk, which the build has found full. It reports whether the
// build would now have more room than it had. It keeps everything that was used since the build
// began, so the build's own results never count as a gain.
//
// Nobody knows how much space the build needs, so everything else is pruned. But some builds would
// fill any disk, and must not empty the caches again and again. For the next hour, pruning
// therefore stops once a build would have half of the space that the emptying gave.
func (w *Watch) MakeRoom(ctx context.Context, dir string) bool {
	if w == nil {
		return false
	}
	d := w.findDisk(dir)
	if d == nil || w.hasMadeRoom {
		return w.hasMadeRoom
	}
	switch p := w.pruner; {
	case p.pruneForBuild(ctx, d, w.began):
		w.hasMadeRoom = true
	case p.hasSpareDataEarnedRepeat(w.began, d.dir):
		// Other jobs may leave new spare data during every attempt, so it puts the last resort off only once.
		if d.followsFailure {
			w.useLastResort(d.dir)
		}
		w.hasMadeRoom = true
	default:
		w.hasMadeRoom = w.useLastResort(d.dir)
	}
	return w.hasMadeRoom
}

// LastResort removes data that a build has used, but that is older than the build and large, from dir's
// disk. It reports whether there was any.
type LastResort func(dir string, began time.Time) (bool, error)

// SetLastResort gives MakeRoom something to do if nothing else makes room.
func (w *Watch) SetLastResort(remove LastResort) {
	if w != nil {
		w.lastResort = remove
	}
}

// useLastResort reports whether the build would now have more room. Some builds would fill any disk, so
// data is removed at most once in an emptyInterval.
func (w *Watch) useLastResort(dir string) bool {
	if w.lastResort == nil || !w.hasFailedForSpace {
		return false
	}
	p := w.pruner
	p.makingRoom.Lock()
	defer p.makingRoom.Unlock()
	if time.Since(p.lastResortAt) <= emptyInterval {
		// The removed data may have stayed on the disk for this build.
		return p.lastResortAt.After(w.began) && isSameDisk(p.lastResortDir, dir)
	}
	hasRemoved, err := w.lastResort(dir, w.began)
	if err != nil {
		p.Log.Warn("could not remove the large caches of a build that has failed on a full disk", "dir", dir, "error", err)
	}
	if hasRemoved {
		p.lastResortAt = time.Now()
		p.lastResortDir = dir
		p.Log.Warn("removed the large caches of a build that has failed on a full disk", "dir", dir)
	}
	return hasRemoved
}

// pruneForBuild reports whether it has gained room by other means than the removal of spare data.
func (p *Pruner) pruneForBuild(ctx context.Context, d *watchedDisk, began time.Time) (hasGained bool) {
	// Measure before taking the lock, so that builds that fail together all count what the first of
	// them frees.
	before := measureRoom(d.dir)
	beforeWithoutSpareData := p.measureRoomWithoutSpareData(d.dir)
	gain := func() room { return measureRoom(d.dir).minus(before) }
	p.makingRoom.Lock()
	defer p.makingRoom.Unlock()
	if p.AwaitDeletions != nil {
		p.AwaitDeletions(ctx)
	}

	last := p.findEmptying(d.dir)
	enough := func() bool { return last != nil && last.isHalfOfRoom(d.atStart.plus(gain())) }
	isDone := func(c Cache) bool { return !isSameDisk(c.Dir, d.dir) || enough() }
	p.pruneSpareData(ctx, isDone)
	p.pruneOldestFirst(ctx, p.Caches, pruneRule{mayBegin: func(c Cache) bool { return !isDone(c) }, isDone: isDone, keepSince: began})

	gained := gain()
	hasGained = p.measureRoomWithoutSpareData(d.dir).minus(beforeWithoutSpareData).isWorthARepeat()
	if last == nil && ctx.Err() == nil {
		e := &emptying{dir: d.dir, at: time.Now(), room: d.atStart.plus(gained)}
		if !hasGained && len(p.sampler.listWatches()) > 1 {
			// Pruner.Run may have emptied the caches during the build, and the other builds' files will
			// hide that room from noteStart too. Assume the most that an emptying can give: the whole disk.
			e.room = room{bytes: 100, inodes: 100}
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
