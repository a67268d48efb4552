package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"uuid"

	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/raftnode/internal/identity"
)

// dataDir is a node's data directory, with its identity and its stores. Only one process uses
// it at a time.
type dataDir struct {
	path string
	lock *os.File
}

const (
	nodeIDFile    = "node-id"
	clusterIDFile = "cluster-id"
	byHandFile    = "added-by-hand"
	addressesFile = "member-addresses"
	lockFile      = "lock"
	unfitFile     = "unfit" // contains the reason why the node's state cannot be trusted
)

// KeyringFile is the name of the file with the node's gossip keys. It exists in the data directory
// once the keys have been changed.
const KeyringFile = "gossip-keys.json"

func openDataDir(path string) (*dataDir, error) {
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, ExplainDisk("make data directory", path, err)
	}
	d, err := lockDataDir(path)
	if err != nil {
		return nil, err
	}
	if err := d.checkFormat(); err != nil {
		return nil, errors.Join(err, d.releaseLock())
	}
	return d, nil
}

func lockDataDir(path string) (*dataDir, error) {
	lock, err := os.OpenFile(filepath.Join(path, lockFile), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, ExplainDisk("lock data directory", path, err)
	}
	if err := osfile.TryLockFile(lock); err != nil {
		lock.Close()
		if errors.Is(err, syscall.EWOULDBLOCK) {
			return nil, fmt.Errorf("lock data directory %s: another process is using it; stop that one, or give this node its own", path)
		}
		return nil, ExplainDisk("lock data directory", path, err)
	}
	return &dataDir{path: path, lock: lock}, nil
}

func (d *dataDir) releaseLock() error { return osfile.UnlockAndClose(d.lock) }

// nodeID returns the node's id, and creates it in a new directory. If the id is missing but the
// directory has Raft data, it returns an error, because a new id must not inherit the votes of the
// old id.
func (d *dataDir) nodeID(hasState bool) (identity.NodeID, error) {
	id, err := d.readID(nodeIDFile)
	if err != nil || id != "" {
		return identity.NodeID(id), err
	}
	if hasState {
		return "", fmt.Errorf("%s is missing, but the directory has a node's data: restore the file, or %s",
			filepath.Join(d.path, nodeIDFile), ResetHint)
	}
	id = uuid.New().String()
	return identity.NodeID(id), d.writeLine(nodeIDFile, id)
}

func (d *dataDir) clusterID() (identity.ClusterID, error) {
	id, err := d.readID(clusterIDFile)
	return identity.ClusterID(id), err
}

// setClusterID stores the cluster's id. If the id has a recovery suffix, which earlier releases do
// not understand, it first raises the format version so that those releases refuse the directory.
func (d *dataDir) setClusterID(id identity.ClusterID) error {
	if identity.RecoveryCount(id) > 0 {
		path := filepath.Join(d.path, formatFile)
		if err := writeDurably(path, []byte(recoveredFormat)); err != nil {
			return ExplainDisk("write", path, err)
		}
	}
	return d.writeLine(clusterIDFile, string(id))
}

// readID reads a node or cluster id from a file. It returns "" if the file does not exist.
func (d *dataDir) readID(name string) (string, error) {
	path := filepath.Join(d.path, name)
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", ExplainDisk("read", path, err)
	}
	id := strings.TrimSpace(string(b))
	if !identity.IsValid(identity.ClusterID(id)) {
		return "", fmt.Errorf("read %s: %q is not an id: restore the file, or %s", path, id, ResetHint)
	}
	return id, nil
}

// writeLine replaces a file with one line of text. A crash leaves either the old or the new
// content.
func (d *dataDir) writeLine(name, id string) error {
	path := filepath.Join(d.path, name)
	if err := writeDurably(path, []byte(id+"\n")); err != nil {
		return ExplainDisk("write", path, err)
	}
	return nil
}

func writeDurably(path string, content []byte) error {
	return osfile.WriteFile(path, content, 0o600, osfile.Durable|osfile.SoleWriter)
}

func (d *dataDir) readUnfit() (string, error) {
	path := filepath.Join(d.path, unfitFile)
	b, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", ExplainDisk("read", path, err)
	}
	return strings.TrimSpace(string(b)), nil
}
