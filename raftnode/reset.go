package raftnode

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// ResetHint is the way out for a node whose data cannot be used.
const ResetHint = "run 'weir server reset', then start the node: it copies the data from the other nodes"

// resetFiles are the files of a node's identity and Raft data. The node's id goes first: without
// it, a node refuses the rest of the data, so an interrupted reset can be repeated.
var resetFiles = []string{nodeIDFile, boltLogFile, walLogDir, snapshotDir, stableFile, clusterIDFile, byHandFile, addressesFile, formatFile, unfitFile, keyringFile}

// Reset moves a stopped node's identity and Raft data, and the files named by others, into a new
// directory inside its data directory, and returns that directory. The node then starts as a new
// one. The caller makes sure that other nodes have the data.
func Reset(dir string, now time.Time, others ...string) (kept string, err error) {
	d, err := lockDataDir(dir)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, d.close()) }()
	kept = filepath.Join(dir, "before-reset-"+now.UTC().Format("20060102T150405Z"))
	if err := os.Mkdir(kept, 0o700); err != nil {
		return "", explainDisk("make directory", kept, err)
	}
	for _, name := range slices.Concat(resetFiles, others) {
		err := os.Rename(filepath.Join(dir, name), filepath.Join(kept, name))
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return "", explainDisk("move away", filepath.Join(dir, name), err)
		}
		if err := syncDir(dir); err != nil {
			return "", explainDisk("sync", dir, err)
		}
	}
	return kept, nil
}

// StoredClusterID returns the cluster that a stopped node belongs to, or "" if that cannot be
// read.
func StoredClusterID(dir string) ClusterID {
	id, _ := (&dataDir{path: dir}).clusterID() // it may be damaged
	return id
}

// StoredNodeID is the same for the node's own id.
func StoredNodeID(dir string) NodeID {
	id, _ := (&dataDir{path: dir}).readID(nodeIDFile) // it may be damaged
	return NodeID(id)
}
