package storage

import (
	"errors"
	"fmt"
	"math"
	"os"
	"sync"
	"time"
)

// floorKey is the key of minLastIndex in the stable store.
var floorKey = []byte("weir-log-floor")

// floorDelay is how long the floor may lag behind a growing log.
const floorDelay = time.Second

// minLastIndex (the floor) is an index that the log on disk is known to have reached. A store cannot tell a
// lost tail from a write that a crash cut short, nor a lost file from a new one. A node that
// continued with such a log could help elect a leader that lacks acknowledged entries. So it
// refuses a log that ends before the floor, unless the newest snapshot reaches it.
//
// The floor is raised when the node starts and stops, and in the background while the log grows: only the
// log's first append waits for it. It is lowered before entries are removed. A nil floor does nothing.
type minLastIndex struct {
	stable *guardedStable

	writing sync.Mutex // held while the floor is written; guards index
	index   uint64     // the stored floor is not above it

	mu       sync.Mutex  // never held during I/O
	appended uint64      // the last entry that is on the disk, and is not being removed
	raise    *time.Timer // nil: no raise is due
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

// checkLogExists refuses a missing or empty log file if the log has had entries. Opening the store would
// begin a new log, which a snapshot could make look whole.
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

// recordAppend is called when the entries up to last are on the disk.
func (f *minLastIndex) recordAppend(last uint64) {
	if f == nil {
		return
	}
	f.mu.Lock()
	isFirst := f.appended == 0
	f.appended = last
	if f.raise == nil && !f.isClosed {
		f.raise = time.AfterFunc(floorDelay, f.raiseToLastAppend)
	}
	f.mu.Unlock()
	if isFirst {
		f.raiseToLastAppend()
	}
}

// lowerBefore is called before the entries from first on are removed.
func (f *minLastIndex) lowerBefore(first uint64) error {
	if f == nil {
		return nil
	}
	f.writing.Lock()
	defer f.writing.Unlock()
	f.mu.Lock()
	f.appended = min(f.appended, first-1)
	f.mu.Unlock()
	if f.index < first {
		return nil
	}
	if err := f.stable.SetUint64(floorKey, first-1); err != nil {
		return err
	}
	f.index = first - 1
	return nil
}

// raiseToLastAppend records how far the log is now. It tries only once: a lower floor detects less, but
// does no harm.
func (f *minLastIndex) raiseToLastAppend() {
	f.writing.Lock()
	defer f.writing.Unlock()
	last := f.takeLastAppend()
	if last <= f.index {
		return
	}
	f.index = last // a write that fails may still reach the disk
	_ = f.stable.tryOnStore(func(s stableStore) error { return s.SetUint64(floorKey, last) })
}

// takeLastAppend returns the last entry on the disk, and cancels the raise that is due.
func (f *minLastIndex) takeLastAppend() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.raise != nil {
		f.raise.Stop()
		f.raise = nil
	}
	return f.appended
}

// closeFloor raises the floor a last time, and so waits for a raise in the background.
func (f *minLastIndex) closeFloor() {
	if f == nil {
		return
	}
	f.mu.Lock()
	f.isClosed = true
	f.mu.Unlock()
	f.raiseToLastAppend()
}
