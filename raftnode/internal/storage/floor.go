package storage

import (
	"errors"
	"fmt"
	"sync"
)

// floorKey is the key of minLastIndex in the stable store.
var floorKey = []byte("weir-log-floor")

// minLastIndex (the floor) is an index that the log on disk is known to have reached. A store cannot tell a
// lost tail from a write that a crash cut short, nor a lost file from a new one. A node that
// continued with such a log could help elect a leader that lacks acknowledged entries. So it
// refuses a log that ends before the floor, unless the newest snapshot reaches it.
//
// The floor is raised with the first entry and when the node starts and stops, and lowered
// before entries are removed: it costs a running node nothing. A nil floor does nothing.
type minLastIndex struct {
	stable *guardedStable

	mu    sync.Mutex
	index uint64
}

func readFloor(stable stableStore, path string) (uint64, error) {
	index, err := stable.GetUint64(floorKey)
	if err != nil && !errors.Is(err, errKeyNotFound) {
		return 0, ExplainStore("read", path, err)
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
	if err == nil && term == 0 || errors.Is(err, errKeyNotFound) {
		err = errors.New("it has no term, but the log has entries")
	}
	if err != nil {
		return ExplainStore("read", path, err)
	}
	return nil
}

// recordFirstEntry records the first entry of a log.
func (f *minLastIndex) recordFirstEntry(last uint64) error {
	if f == nil {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.index > 0 {
		return nil
	}
	return f.storeIndex(last)
}

// lowerBefore is called before the entries from first on are removed.
func (f *minLastIndex) lowerBefore(first uint64) error {
	if f == nil {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.index < first {
		return nil
	}
	return f.storeIndex(first - 1)
}

func (f *minLastIndex) storeIndex(index uint64) error {
	if err := f.stable.SetUint64(floorKey, index); err != nil {
		return err
	}
	f.index = index
	return nil
}

// raiseTo records how far the log is now. It tries only once: a lower floor detects less, but
// does no harm.
func (f *minLastIndex) raiseTo(last uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if last <= f.index {
		return
	}
	if f.stable.tryOnStore(func(s stableStore) error { return s.SetUint64(floorKey, last) }) == nil {
		f.index = last
	}
}
