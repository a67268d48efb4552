package storage

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/raftnode/internal/identity"
)

// resetFiles are the files of a node's identity and Raft data. The node's id is moved first.
// Without its id, a node refuses to start with the rest of the data, so an interrupted reset can
// safely be repeated.
var resetFiles = []string{nodeIDFile, boltLogFile, walLogDir, snapshotDir, stableFile,
	clusterIDFile, byHandFile, addressesFile, formatFile, unfitFile, KeyringFile}

// Reset moves a stopped node's identity and Raft data, and the files named by others, into a new
// directory inside its data directory, and returns that directory. The node then starts as a new
// one. The caller makes sure that other nodes have the data.
func Reset(dir string, now time.Time, others ...string) (kept string, err error) {
	d, err := lockDataDir(dir)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, d.releaseLock()) }()
	kept = filepath.Join(dir, "before-reset-"+now.UTC().Format("20060102T150405Z"))
	if err := os.Mkdir(kept, 0o700); err != nil {
		return "", ExplainDisk("make directory", kept, err)
	}
	for _, name := range slices.Concat(resetFiles, others) {
		err := os.Rename(filepath.Join(dir, name), filepath.Join(kept, name))
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return "", ExplainDisk("move away", filepath.Join(dir, name), err)
		}
		if err := osfile.SyncDir(dir); err != nil {
			return "", ExplainDisk("sync", dir, err)
		}
	}
	return kept, nil
}

// StoredClusterID returns the cluster that a stopped node belongs to, or "" if that cannot be
// read.
func StoredClusterID(dir string) identity.ClusterID {
	id, _ := (&dataDir{path: dir}).clusterID() // a damaged file gives ""
	return id
}

// StoredNodeID returns the id of a stopped node, or "" if that cannot be read.
func StoredNodeID(dir string) identity.NodeID {
	id, _ := (&dataDir{path: dir}).readID(nodeIDFile) // a damaged file gives ""
	return identity.NodeID(id)
}

// HasNodeID reports whether a node has run in dir.
func HasNodeID(dir string) bool { return fileExists(filepath.Join(dir, nodeIDFile)) }

// StoredAddresses returns what SaveAddresses wrote, or nothing if that cannot be read.
func StoredAddresses(dir string) []string {
	text, _ := osfile.ReadSmall(filepath.Join(dir, addressesFile))
	return strings.Fields(string(text))
}

// WriteIDs gives a directory that was just reset the ids of a node and its cluster.
func WriteIDs(dir string, node identity.NodeID, cluster identity.ClusterID) error {
	d, err := lockDataDir(dir)
	if err != nil {
		return err
	}
	if err = d.setClusterID(cluster); err == nil {
		err = d.writeLine(nodeIDFile, string(node))
	}
	return errors.Join(err, d.releaseLock())
}
