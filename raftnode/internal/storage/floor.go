package storage

import (
	"errors"
	"fmt"
	"math"
	"os"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/syncs"
)

// floorKey is the key of minLastIndex in the stable store.
var floorKey = []byte("weir-log-floor")

// floorDelay is how long the stored minLastIndex (the floor) may lag behind a growing log.
const floorDelay = time.Second

// minLastIndex, also called the floor, is an index that the log on disk is known to have reached. A
// store cannot tell a lost tail from a write that a crash cut short, nor a lost file from a new
// one. A node that continued with such a log could help elect a leader that lacks acknowledged
// entries. So a node refuses a log that ends before the floor, unless the newest snapshot reaches
// the floor.
//
// The floor is raised when the node starts and stops, and in the background while the log grows.
// Only a follower's first append waits for the floor to be stored. The floor is lowered before entries
// are removed from the log's end. The methods of a nil floor do nothing.
type minLastIndex struct {
	stable *guardedStable

	writing syncs.WaitMutex // held while the floor is written; guards index
	index   uint64          // an upper bound of the floor that is stored on disk

	mu       sync.Mutex  // never held during I/O
	appended uint64      // index of the last entry that is on disk and is not being removed
	raise    *time.Timer // timer of the next raise of the floor; nil: none is scheduled
	isClosed bool
}

func readFloor(stable stableStore, path string) (uint64, error) {
	index, err := stable.GetUint64(floorKey)
	if err != nil && !errors.Is(err, errKeyNotFound) {
		return 0, ExplainStore("read", path, err)
	}
	if index == math.MaxUint64 { // releases up to 0.5.0 stored this when Raft compacted an empty log
		return 0, nil
	}
	return index, nil
}

// checkFloor refuses a log whose last index is below the floor that it once reached.
func checkFloor(path string, last, snapshot, floor uint64) error {
	if max(last, snapshot) >= floor {
		return nil
	}
	return ExplainStore("read log store", path,
		fmt.Errorf("it ends at entry %d, but had reached entry %d, which no snapshot in %s contains", last, floor, snapshotDir))
}

// checkTerm refuses a stable store without a term if there is a log: the node could vote twice
// in one term.
func checkTerm(stable stableStore, path string) error {
	term, err := stable.GetUint64(termKey)
	if (err == nil && term == 0) || errors.Is(err, errKeyNotFound) {
		err = errors.New("it has no term, but the log has entries")
	}
	if err != nil {
		return ExplainStore("read", path, err)
	}
	return nil
}

// checkLogExists refuses a missing or empty log file if the log has had entries. Opening the store
// would begin a new log, and a snapshot could then hide the loss.
func checkLogExists(file string, floor uint64) error {
	if floor == 0 || !isMissingOrEmpty(file) {
		return nil
	}
	return ExplainStore("read log store", file, fmt.Errorf("it is missing or empty, but the log had reached entry %d", floor))
}

func isMissingOrEmpty(file string) bool {
	info, err := os.Stat(file)
	return errors.Is(err, os.ErrNotExist) || (err == nil && info.Size() == 0)
}

// recordAppend notes that the entries up to last are on disk, and schedules a raise of the floor. It
// reports whether this was the log's first append.
func (i *minLastIndex) recordAppend(last uint64) (isFirst bool) {
	if i == nil {
		return false
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	isFirst = i.appended == 0
	i.appended = last
	if i.raise == nil && !i.isClosed {
		i.raise = time.AfterFunc(floorDelay, i.raiseToLastAppend)
	}
	return isFirst
}

// lowerBefore lowers the floor below first. Call it before the entries from first on are removed.
func (i *minLastIndex) lowerBefore(first uint64) error {
	if i == nil {
		return nil
	}
	i.writing.Lock()
	defer i.writing.Unlock()
	i.mu.Lock()
	i.appended = min(i.appended, first-1)
	i.mu.Unlock()
	if i.index < first {
		return nil
	}
	if err := i.stable.SetUint64(floorKey, first-1); err != nil {
		return err
	}
	i.index = first - 1
	return nil
}

// raiseToLastAppend stores the index of the last appended entry as the floor. It does not retry a
// failed write: a lower floor detects fewer losses, but does no harm.
func (i *minLastIndex) raiseToLastAppend() {
	i.writing.Lock()
	defer i.writing.Unlock()
	last := i.takeLastAppend()
	if last <= i.index {
		return
	}
	i.index = last // set this first, because a write that fails may still reach the disk
	_ = i.stable.tryOnStore(func(s stableStore) error { return s.SetUint64(floorKey, last) })
}

// takeLastAppend returns the index of the last entry on disk, and cancels the scheduled raise of
// the floor.
func (i *minLastIndex) takeLastAppend() uint64 {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.raise != nil {
		i.raise.Stop()
		i.raise = nil
	}
	return i.appended
}

// closeFloor raises the floor for the last time. This also waits for a raise that is running in the
// background.
func (i *minLastIndex) closeFloor() {
	if i == nil {
		return
	}
	i.mu.Lock()
	i.isClosed = true
	i.mu.Unlock()
	i.raiseToLastAppend()
}
