package diskspace

import (
	"errors"
	"slices"
	"sync"
	"time"
)

const (
	// sampleInterval is how often a Watch checks its disks. nearlyFull, in bytes, is more than can
	// be written in that time, so a sample sees a disk that is about to fill up. This matters
	// because files that fill a disk are often deleted a moment later.
	sampleInterval = 50 * time.Millisecond
	nearlyFull     = 64 << 20
)

// FullError marks an error that came while the disk of Dir was full. It adds nothing to the message.
type FullError struct {
	Dir string
	Err error
}

func (e *FullError) Error() string { return e.Err.Error() }
func (e *FullError) Unwrap() error { return e.Err }

// Watch observes disks during a build, to tell afterwards whether it has failed for lack of space. A nil
// Watch finds nothing, and makes no room.
type Watch struct {
	began   time.Time
	sampler *Sampler

	pruner            *Pruner    // nil: it cannot make room
	hasFailedForSpace bool       // see FindFullDisk
	lastResort        LastResort // may be nil
	hasMadeRoom       bool
	isBroken          bool        // see CheckForBrokenDisk
	countedIn         []*emptying // those whose buildsWithRoom include this build

	mu    sync.Mutex
	disks []*watchedDisk
	// hasComplaint is true if the build's output has reported a full disk. That alone does not
	// prove that a disk was full.
	hasComplaint           bool
	hasBrokenDiskComplaint bool // likewise, for a read-only or failing disk
}

type watchedDisk struct {
	dir     string
	atStart room
	// followsFailure is true if the disk had an emptying when the build began, as it has for the repeat of a build.
	followsFailure bool
	// lowMark is the free space below which the disk counts as nearly full. If the disk was already
	// short when the build began, it is half of the space that was free then.
	lowMark       int64
	wasNearlyFull bool
	wasFullInUse  bool // the disk was full when NoteUse was called
}

// StartWatch watches the disks of some directories until Stop is called.
func StartWatch(dirs ...string) *Watch { return new(Sampler).StartWatch(dirs...) }

// StartWatch is like the function of that name, but shares the samples with s's other watches.
func (s *Sampler) StartWatch(dirs ...string) *Watch {
	w := &Watch{began: time.Now(), sampler: s}
	for _, dir := range dirs {
		free, _, err := Usage(dir)
		if err == nil && w.findDisk(dir) == nil { // Ignore errors here: the code that uses the disk reports them.
			w.disks = append(w.disks, &watchedDisk{dir: dir, atStart: measureRoom(dir), lowMark: max(fullBytes, min(free/2, nearlyFull))})
		}
	}
	s.addWatch(w)
	return w
}

// Stop ends the watch.
func (w *Watch) Stop() {
	w.sampler.removeWatch(w)
	for _, e := range w.countedIn {
		e.buildsWithRoom.Add(-1)
	}
	if w.pruner != nil {
		w.pruner.endedBuilds.Add(1)
	}
}

func (w *Watch) findDisk(dir string) *watchedDisk {
	i := slices.IndexFunc(w.disks, func(d *watchedDisk) bool { return isSameDisk(d.dir, dir) })
	if i < 0 {
		return nil
	}
	return w.disks[i]
}

func (w *Watch) noteComplaint() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.hasComplaint = true
}

// NoteUse records whether dir's disk is full. Call it when the build has stopped writing to dir,
// before the build's files there are removed.
func (w *Watch) NoteUse(dir string) {
	if w == nil {
		return
	}
	sampleDisks(w)
	if d := w.findDisk(dir); d != nil {
		isFull := Full(dir) != ""
		w.mu.Lock()
		defer w.mu.Unlock()
		d.wasFullInUse = d.wasFullInUse || isFull
	}
}

// WasNearlyFull reports whether a disk was nearly full at some time.
func (w *Watch) WasNearlyFull() bool {
	sampleDisks(w)
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.ContainsFunc(w.disks, func(d *watchedDisk) bool { return d.wasNearlyFull })
}

// FindFullDisk returns a directory on a disk that was full when the build failed, or "". err is the build's
// error, if it has one. A disk counts as full if
//
//   - a FullError names it,
//   - the build has used it, and it was still full when the build stopped, or
//   - it was nearly full at some time, and the build or its error says that there was no space.
func (w *Watch) FindFullDisk(err error) string {
	if w == nil {
		return ""
	}
	sampleDisks(w)
	w.mu.Lock()
	defer w.mu.Unlock()
	hasComplaint := w.hasComplaint || complainsOfSpace(err)
	dir := w.chooseFullDisk(err, hasComplaint)
	w.hasFailedForSpace = dir != "" && hasComplaint
	return dir
}

// complainsOfSpace reports whether err, which may be nil, shows a full disk by its type or its text.
func complainsOfSpace(err error) bool {
	return IsFull(err) || (err != nil && isComplaint([]byte(err.Error())))
}

func (w *Watch) chooseFullDisk(err error, hasComplaint bool) string {
	if full, ok := errors.AsType[*FullError](err); ok {
		return full.Dir
	}
	for _, d := range w.disks {
		if d.wasFullInUse {
			return d.dir
		}
	}
	for _, d := range w.disks {
		if d.wasNearlyFull && hasComplaint {
			return d.dir
		}
	}
	return ""
}

// HasCausedFailure reports whether a full disk made the build fail and another attempt may do
// better. That needs three things: FindFullDisk found a full disk, the build reported lack of
// space, and MakeRoom freed space. Without the build's own report, it may have failed for another
// reason.
func (w *Watch) HasCausedFailure() bool { return w != nil && w.hasFailedForSpace && w.hasMadeRoom }

// HasFailedForSpace is like HasCausedFailure, but does not ask whether MakeRoom freed space.
func (w *Watch) HasFailedForSpace() bool { return w != nil && w.hasFailedForSpace }
