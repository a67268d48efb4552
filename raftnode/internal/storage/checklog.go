package storage

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/hashicorp/raft"
)

// checkLog reads the whole log. It refuses a log that has damaged entries, has a gap after the
// newest snapshot, or ends before floor, an index that the log is known to have reached. It deletes
// entries that an installed snapshot has replaced, and returns the last indexes of the log and of
// the newest snapshot.
func checkLog(path string, store raft.LogStore, snapshots raft.SnapshotStore, floor uint64) (last, snapshot uint64, err error) {
	defer faultsAsPanics()()
	defer recoverCorruption(path, &err)
	metas, err := snapshots.List()
	if err != nil {
		return 0, 0, fmt.Errorf("list snapshots: %w", err)
	}
	if err := checkSnapshotNames(filepath.Join(filepath.Dir(path), snapshotDir), metas); err != nil {
		return 0, 0, err
	}
	if len(metas) > 0 {
		snapshot = metas[0].Index
	}
	first, last, err := logRange(store)
	if err != nil {
		return 0, 0, ExplainStore("read log store", path, err)
	}
	if first > snapshot+1 {
		return 0, 0, ExplainStore("read log store", path,
			fmt.Errorf("it begins at entry %d, but the newest readable snapshot in %s ends at %d", first, snapshotDir, snapshot))
	}
	next, err := readLog(store, first, last, snapshot)
	if err != nil {
		return 0, 0, ExplainStore("read log store", path, err)
	}
	if err := checkFloor(path, last, snapshot, floor); err != nil || next <= first || last == 0 {
		return last, snapshot, err
	}
	if err := dropReplaced(store, first, min(next-1, last), snapshots, metas[0].ID); err != nil {
		return 0, 0, ExplainStore("clean log store", path, err)
	}
	_, last, err = logRange(store)
	return last, snapshot, err
}

// checkSnapshotNames compares each snapshot's term and index with its name. The store's checksum does not
// cover them, and with a wrong index Raft would skip entries, or apply them twice.
func checkSnapshotNames(dir string, metas []*raft.SnapshotMeta) error {
	for _, meta := range metas {
		if !strings.HasPrefix(meta.ID, fmt.Sprintf("%d-%d-", meta.Term, meta.Index)) {
			return ExplainStore("read snapshot", filepath.Join(dir, meta.ID),
				fmt.Errorf("its meta.json has term %d and entry %d, which do not match its name", meta.Term, meta.Index))
		}
	}
	return nil
}

func logRange(store raft.LogStore) (first, last uint64, err error) {
	if first, err = store.FirstIndex(); err != nil {
		return 0, 0, err
	}
	last, err = store.LastIndex()
	return first, last, err
}

// readLog reads every entry and returns the index of the first entry that the node still needs.
// Earlier entries were replaced by a snapshot from the leader. They are still present if the node
// was killed before it deleted them, or ran a release that did not delete them.
func readLog(store raft.LogStore, first, last, snapshot uint64) (needed uint64, err error) {
	needed = first
	for index := max(first, 1); index <= last; index++ {
		err := store.GetLog(index, &raft.Log{})
		if errors.Is(err, raft.ErrLogNotFound) && index <= snapshot {
			index = snapshot
			needed = snapshot + 1
			continue
		}
		if err != nil {
			return 0, fmt.Errorf("entry %d: %w", index, err)
		}
	}
	if last < snapshot {
		needed = snapshot + 1
	}
	return needed, nil
}

// dropReplaced deletes entries that a snapshot has replaced, after checking that the snapshot
// can be read.
func dropReplaced(store raft.LogStore, first, last uint64, snapshots raft.SnapshotStore, id string) error {
	if err := checkSnapshotOpens(snapshots, id); err != nil {
		return err
	}
	return store.DeleteRange(first, last)
}

func checkSnapshotOpens(snapshots raft.SnapshotStore, id string) error {
	_, state, err := snapshots.Open(id)
	if err != nil {
		return fmt.Errorf("snapshot %s, which replaces missing log entries: %w", id, err)
	}
	return state.Close()
}
