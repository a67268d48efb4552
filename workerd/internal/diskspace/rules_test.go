package diskspace

import (
	"context"
	"slices"
	"strings"
	"time"
)

// These are the rules of "Full disk" in docs/design/workerd.md, which every history must follow. Their figures
// are the manual's, so they use none of the pruner's constants.

// situations must all occur in the histories, or the rules would be true for no reason.
var situations = []string{"removal", "removal for a build", "removal of spare data", "wait", "pause", "caches outlive an oversized build"}

// reactionTime allows for one check of the pruner, and one step of the history.
const reactionTime = 2 * time.Second

// diskRules holds what the rules remember of a disk.
type diskRules struct {
	wereBytesShort, wereInodesShort bool // since the worker last took jobs

	shortAt time.Time // when it may last have been short
	roomyAt time.Time // when the pruner must last have seen that it has room

	failedBuild *modelBuild // the one for which room is being made
	emptiedAt   time.Time   // when a failed build began the last hour of protection
	highestRoom Amount      // the most free space that this emptying can have given
}

func (d *modelDisk) hasFree(free Amount, percent float64) bool {
	return free.Covers(share(percent, percent))
}
func (d *modelDisk) mayBeShort() bool { return !d.hasFree(d.findLeastFree(), d.limit+0.001) }
func (d *modelDisk) isShort() bool    { return !d.hasFree(d.free, d.limit-0.001) }

func (d *modelDisk) noteShortage(free Amount) {
	limit := share(d.limit+0.001, d.limit+0.001)
	d.wereBytesShort = d.wereBytesShort || free.Bytes < limit.Bytes
	d.wereInodesShort = d.wereInodesShort || free.Inodes < limit.Inodes
}

func (d *modelDisk) canBePruned() bool {
	return slices.ContainsFunc(d.stores, func(s *fakeStore) bool { return s.findUnused(time.Now()) >= 0 })
}

func (h *history) haveAllMinFree() bool {
	return !slices.ContainsFunc(h.disks, func(d *modelDisk) bool { return !d.hasFree(d.findLeastFree(), 0.251) })
}

// mayPause reports whether the pruner may be in its hour's pause after a pruning that has not helped.
func (d *modelDisk) mayPause() bool {
	return d.hasFree(d.free, 0.249) && d.hasRunOutSince(d.roomyAt) && d.hasRunOutSince(time.Now().Add(-time.Hour-time.Minute))
}

// hasRunOutSince reports whether the pruner has found each of the disk's caches empty since some time.
func (d *modelDisk) hasRunOutSince(since time.Time) bool {
	return !slices.ContainsFunc(d.stores, func(s *fakeStore) bool { return !s.isSpare && !s.ranOutAt.After(since) })
}

// checkWait checks that the pruner has tried everything on some disk before it lets jobs wait.
func (h *history) checkWait() {
	for _, d := range h.disks {
		if h.maySpare(d) {
			h.sparedAt = time.Now()
		}
	}
	if h.pruner.Why() == "" {
		h.readyAt = time.Now()
		return
	}
	hasRunOut := slices.ContainsFunc(h.disks, func(d *modelDisk) bool { return d.hasRunOutSince(h.readyAt) })
	if h.pruning == 0 && !hasRunOut && h.sparedAt.Before(h.readyAt) {
		h.reportBreach("jobs wait, although the caches have not run out")
	}
}

// isInProtectedHour reports whether a build has begun after an emptying of the last hour.
func (d *modelDisk) isInProtectedHour(b *modelBuild) bool {
	return b.began.After(d.emptiedAt) && time.Since(d.emptiedAt) <= time.Hour
}

// maySpare reports whether the pruner may be waiting for the end of a build that began with much room.
func (h *history) maySpare(d *modelDisk) bool {
	return slices.ContainsFunc(h.builds, d.isInProtectedHour)
}

// mustSpareFor reports whether a build has begun with so much room that no cache may go for it.
func (d *modelDisk) mustSpareFor(b *modelBuild) bool {
	half := Amount{d.highestRoom.Bytes / 2, d.highestRoom.Inodes / 2}
	return b.disk == d && d.isInProtectedHour(b) && b.atStart.Covers(half.Plus(share(3, 3)))
}

func (h *history) noteFailure(b *modelBuild) (isFirst bool) {
	d := b.disk
	d.failedBuild = b
	h.record("disk %s: a build fails", d.name)
	isFirst = time.Since(d.emptiedAt) > time.Hour
	if isFirst && len(h.builds) > 1 {
		d.highestRoom = diskSize
	} else if isFirst {
		d.highestRoom = b.atStart
	}
	return isFirst
}

func (h *history) noteRoomMade(b *modelBuild, isFirst bool) {
	d := b.disk
	d.failedBuild = nil
	if isFirst {
		d.emptiedAt = time.Now()
		d.noteOtherFiles()
	}
	if isFirst && len(h.builds) > 1 {
		d.highestRoom = diskSize
	}
	if b.stepsLeft < 0 && d.mustSpareFor(b) && d.canBePruned() {
		h.seen["caches outlive an oversized build"] = true
	}
}

func (d *modelDisk) noteOtherFiles() {
	room := diskSize.Minus(d.others)
	d.highestRoom = Amount{max(d.highestRoom.Bytes, room.Bytes), max(d.highestRoom.Inodes, room.Inodes)}
}

// checkState checks when the worker takes jobs, and that the pruner is not idle without a reason.
func (h *history) checkState() {
	isRefusing, isIdle := h.pruner.Why() != "", h.pruning == 0
	mayBeShort, mayWait := false, false
	for _, d := range h.disks {
		d.noteOtherFiles()
		if d.mayBeShort() {
			d.shortAt, mayBeShort = time.Now(), true
			mayWait = mayWait || !d.canBePruned() || h.maySpare(d)
		} else if time.Since(d.shortAt) > reactionTime && isIdle {
			d.roomyAt = time.Now()
		}
		if !isRefusing {
			d.wereBytesShort, d.wereInodesShort = false, false
		}
		isNeglected := d.isShort() && d.canBePruned() && isIdle && !h.maySpare(d)
		h.seen["pause"] = h.seen["pause"] || (isNeglected && d.mayPause())
		h.forbidFor(reactionTime, isNeglected && !d.mayPause(), "the pruner leaves disk "+d.name+" short, although it could prune")
	}
	h.seen["wait"] = h.seen["wait"] || (isRefusing && isIdle)
	h.forbidFor(reactionTime, isRefusing && isIdle && !mayWait, "the worker refuses jobs, although the pruner could prune or has room")
	h.forbidFor(reactionTime+5*time.Second, isRefusing && !mayBeShort, "the worker refuses jobs, although all disks have room")
	h.forbidFor(reactionTime, isRefusing && isIdle && h.running == 0 && h.haveAllMinFree(), "an idle worker refuses jobs for other programs' files")
}

// forbidFor fails the test if a wrong state has lasted longer than limit.
func (h *history) forbidFor(limit time.Duration, isWrong bool, what string) {
	since, wasWrong := h.suspected[what]
	switch {
	case !isWrong:
		delete(h.suspected, what)
	case !wasWrong:
		h.suspected[what] = time.Now()
	case time.Since(since) > limit:
		h.reportBreach(what)
	}
}

// checkRemoval checks that the removal of an item is needed.
func (h *history) checkRemoval(ctx context.Context, s *fakeStore, _ *item) {
	d := h.findDisk(s.disk)
	free, margin := d.findLeastFree(), share(d.limit+1.001, d.limit+1.001)
	isNeeded := (d.wereBytesShort && free.Bytes < margin.Bytes) || (d.wereInodesShort && free.Inodes < margin.Inodes)
	failed, _ := ctx.Value(failedBuildKey{}).(*modelBuild)
	switch {
	case s.isSpare:
		h.seen["removal of spare data"] = true
		if !isNeeded && d.hasFree(free, spareMinFree) && d.failedBuild == nil {
			h.reportBreach("spare data goes from " + s.dir + ", although the disk has room")
		}
	case failed != nil:
		h.seen["removal for a build"] = true
		if failed.disk != d || d.mustSpareFor(failed) {
			h.reportBreach("a failed build removes from " + s.dir + " what it does not need, or again within an hour")
		}
	case !isNeeded:
		h.reportBreach("the pruner removes more from " + s.dir + " than is needed")
	case slices.ContainsFunc(h.builds, d.mustSpareFor):
		h.reportBreach("the pruner empties " + s.dir + " again within an hour")
	case h.pruner.Why() == "":
		h.reportBreach("jobs may start while the pruner removes from " + s.dir)
	default:
		h.seen["removal"] = true
	}
}

func (h *history) reportBreach(what string) {
	if h.Failed() {
		return
	}
	for _, d := range h.disks {
		h.record("disk %s has %s free", d.name, formatShare(d.free))
	}
	h.record("%d builds run, and the pruner says %q", h.running, h.pruner.Why())
	h.Errorf("%s\n%s", what, strings.Join(h.events, "\n"))
}
