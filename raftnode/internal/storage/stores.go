package storage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/metadb"
	"go.etcd.io/bbolt"

	"github.com/weirbuild/weir/internal/owndir"
)

// This file opens the three stores that Raft needs: the log, the stable store for the term and the vote,
// and the snapshots. The log is in a bolt file or in a wal, and a data directory must have only one of the
// two. Damage to a file must give an error, not a crash, so bolt files are checked before they are used.

// Names in the data directory.
const (
	boltLogFile = "log.db"
	walLogDir   = "log"
	stableFile  = "stable.db"
	snapshotDir = "snapshots" // Raft's snapshot store chooses this name
)

// retainedSnapshots is how many snapshots are kept.
const retainedSnapshots = 2

// walSegment is the size of a segment of the wal log store.
const walSegment = 64 << 20

func (c *Config) openLog() (logStore, error) {
	var store logStore
	switch c.LogStore {
	case WAL:
		w, err := c.openWAL(filepath.Join(c.DataDir, walLogDir))
		if err != nil {
			return nil, err
		}
		store = w
	default:
		b, err := openBoltLog(filepath.Join(c.DataDir, boltLogFile))
		if err != nil {
			return nil, err
		}
		store = b
	}
	// checkedLog adds checksums to the entries. faultyLog lets tests make writes hang or fail, and only
	// passes them on if c.Faults is nil.
	return &faultyLog{checkedLog{store}, c.Faults}, nil
}

// mainLogFile returns the file that always exists if dir has a log store of the given kind.
func mainLogFile(dir, store string) string {
	if store == WAL {
		return filepath.Join(dir, walLogDir, metadb.FileName)
	}
	return filepath.Join(dir, boltLogFile)
}

// FindLogStore returns the kind of log store that exists in a data directory, or configured if
// there is none.
func FindLogStore(dir, configured string) string {
	for _, kind := range []string{configured, Bolt, WAL} {
		if fileExists(mainLogFile(dir, kind)) {
			return kind
		}
	}
	return configured
}

// CheckStore refuses to begin a new log in a data directory that has a log in the other kind of
// store.
func CheckStore(dir, store string) error {
	kind := WAL // the kind that is not configured
	if store == WAL {
		kind = Bolt
	}
	other := mainLogFile(dir, kind)
	if fileExists(mainLogFile(dir, store)) || !fileExists(other) {
		return nil
	}
	return configError("%s has this node's log, in a %s store: start the node with --log-store %s; "+
		"to change the store, reset one node after the other ('weir server reset') and let each join again", other, kind, kind)
}

func fileExists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func (c *Config) openWAL(dir string) (w *wal.WAL, err error) {
	defer faultsAsPanics()()
	defer recoverCorruption(dir, &err)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, ExplainDisk("make log store", dir, err)
	}
	if err := checkBolt(filepath.Join(dir, metadb.FileName)); err != nil {
		return nil, err
	}
	segment := walSegment
	if c.WALSegment > 0 {
		segment = c.WALSegment
	}
	if w, err = openSegments(dir, segment, c.Logger.Named("wal")); err != nil {
		return nil, ExplainStore("open log store", dir, err)
	}
	return w, nil
}

func (c *Config) openStable() (stableStore, error) {
	b, err := openBoltStable(filepath.Join(c.DataDir, stableFile))
	if err != nil {
		return nil, err
	}
	return &faultyStable{b, c.Faults}, nil // as faultyLog, for tests
}

// boltOptions make bolt find the list of free pages by a scan, instead of writing it with every commit.
func boltOptions() *bbolt.Options {
	return &bbolt.Options{Timeout: time.Second, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType}
}

// openBolt checks a bolt file, and then opens it with the given function.
func openBolt[S any](path string, open func(string) (S, error)) (store S, err error) {
	defer faultsAsPanics()()
	defer recoverCorruption(path, &err)
	if err := checkBolt(path); err != nil {
		return store, err
	}
	if store, err = open(path); err != nil {
		return store, ExplainStore("open store", path, err)
	}
	return store, nil
}

// checkBolt finds truncated files and damaged pages before the file is used. Reading beyond the
// end of a truncated file would kill the process, and bolt scans damaged pages in a goroutine
// whose panic nobody can recover. A file from a CPU with the other byte order is converted first.
func checkBolt(path string) (err error) {
	defer faultsAsPanics()()
	defer recoverCorruption(path, &err)
	if err := convertByteOrder(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return ExplainStore("open store", path, err)
	}
	info, err := os.Stat(path)
	if errors.Is(err, os.ErrNotExist) || (err == nil && info.Size() == 0) {
		return nil
	}
	if err != nil {
		return ExplainDisk("open store", path, err)
	}
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{Timeout: time.Second, ReadOnly: true})
	if err != nil {
		return ExplainStore("open store", path, err)
	}
	defer db.Close()
	return db.View(func(tx *bbolt.Tx) error {
		if tx.Size() > info.Size() {
			return ExplainStore("open store", path, fmt.Errorf("it is cut off: %d bytes of %d", info.Size(), tx.Size()))
		}
		if err := checkPageTrees(path, tx); err != nil {
			return ExplainStore("open store", path, err)
		}
		// Walk over all keys, so that a damaged page panics here, where the panic is recovered.
		return tx.ForEach(func(_ []byte, b *bbolt.Bucket) error {
			return b.ForEach(func(_, _ []byte) error { return nil })
		})
	})
}

func openSnapshots(dir string, log hclog.Logger) (*raft.FileSnapshotStore, error) {
	path := filepath.Join(dir, snapshotDir)
	// Make the directory, or check that the existing one is weir's to use. explainClaim words the refusal.
	if err := snapshotLayout.Prepare(path); err != nil {
		return nil, explainClaim("open snapshots in", dir, err)
	}
	store, err := raft.NewFileSnapshotStoreWithLogger(dir, retainedSnapshots, log)
	if err != nil {
		return nil, ExplainDisk("open snapshots in", dir, err)
	}
	entries, err := os.ReadDir(path)
	for _, e := range entries {
		if isUnfinishedSnapshot(e.Name()) { // left by a process that was killed while writing a snapshot
			err = errors.Join(err, owndir.RemoveAll(filepath.Join(path, e.Name())))
		}
	}
	if err != nil {
		return nil, ExplainDisk("clean snapshots in", path, err)
	}
	return store, nil
}

// recoverCorruption turns a store's panic about damaged pages into an error.
func recoverCorruption(path string, err *error) {
	if p := recover(); p != nil {
		*err = ExplainStore("read", path, fmt.Errorf("%v", p))
	}
}

// faultsAsPanics turns a memory fault while reading a mapped file, which would end the process, into a
// panic that can be recovered. It returns a function that undoes this.
func faultsAsPanics() (undo func()) {
	old := debug.SetPanicOnFault(true)
	return func() { debug.SetPanicOnFault(old) }
}
