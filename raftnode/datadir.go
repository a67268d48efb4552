package raftnode

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/google/uuid"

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
)

func openDataDir(path string) (*dataDir, error) {
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, explainDisk("make data directory", path, err)
	}
	d, err := lockDataDir(path)
	if err != nil {
		return nil, err
	}
	if err := d.checkFormat(); err != nil {
		return nil, errors.Join(err, d.close())
	}
	return d, nil
}

func lockDataDir(path string) (*dataDir, error) {
	lock, err := os.OpenFile(filepath.Join(path, lockFile), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, explainDisk("lock data directory", path, err)
	}
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		lock.Close()
		if errors.Is(err, syscall.EWOULDBLOCK) {
			return nil, fmt.Errorf("lock data directory %s: another process is using it; stop that one, or give this node its own", path)
		}
		return nil, explainDisk("lock data directory", path, err)
	}
	return &dataDir{path: path, lock: lock}, nil
}

func (d *dataDir) close() error { return d.lock.Close() }

// nodeID returns the node's identity, which is made with the directory. A lost identity is not
// replaced if the directory has state: a new identity must not inherit the old one's votes.
func (d *dataDir) nodeID(hasState bool) (NodeID, error) {
	id, err := d.readID(nodeIDFile)
	if err != nil || id != "" {
		return NodeID(id), err
	}
	if hasState {
		return "", fmt.Errorf("%s is missing, but the directory has a node's data: restore the file, or %s",
			filepath.Join(d.path, nodeIDFile), ResetHint)
	}
	id = uuid.NewString()
	return NodeID(id), d.writeID(nodeIDFile, id)
}

func (d *dataDir) clusterID() (ClusterID, error) {
	id, err := d.readID(clusterIDFile)
	return ClusterID(id), err
}

// setClusterID first makes earlier releases refuse the directory if they would not understand
// the id.
func (d *dataDir) setClusterID(id ClusterID) error {
	if identity.RecoveryCount(id) > 0 {
		path := filepath.Join(d.path, formatFile)
		if err := writeDurably(path, []byte(markedFormat)); err != nil {
			return explainDisk("write", path, err)
		}
	}
	return d.writeID(clusterIDFile, string(id))
}

// setByHand records that an operator added this node, so it does not ask to become a voter.
func (d *dataDir) setByHand() error {
	path := filepath.Join(d.path, byHandFile)
	if err := writeDurably(path, []byte("This node was added with 'weir raft add'. That also decides whether it votes.\n")); err != nil {
		return explainDisk("write", path, err)
	}
	return nil
}

func (d *dataDir) byHand() bool { return isThere(filepath.Join(d.path, byHandFile)) }

// readID returns "" when there is no such file.
func (d *dataDir) readID(name string) (string, error) {
	path := filepath.Join(d.path, name)
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", explainDisk("read", path, err)
	}
	id := strings.TrimSpace(string(b))
	if !identity.IsValid(ClusterID(id)) {
		return "", fmt.Errorf("read %s: %q is not an id: restore the file, or %s", path, id, ResetHint)
	}
	return id, nil
}

// writeID writes the file so that a crash leaves the old one or the new one.
func (d *dataDir) writeID(name, id string) error {
	path := filepath.Join(d.path, name)
	if err := writeDurably(path, []byte(id+"\n")); err != nil {
		return explainDisk("write", path, err)
	}
	return nil
}

func writeDurably(path string, content []byte) error {
	f, err := os.OpenFile(path+".new", os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := os.Rename(path+".new", path); err != nil {
		return err
	}
	return syncDir(filepath.Dir(path))
}

func syncDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// explainDisk adds to a file system error what the operator can do.
func explainDisk(operation, path string, err error) error {
	way := ""
	switch {
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		way = ": the disk is full; make room (nothing is lost) and start again"
	case errors.Is(err, fs.ErrPermission):
		way = ": the node's user must own the directory"
	case errors.Is(err, syscall.EROFS):
		way = ": the file system is read-only, often after a disk error; check the disk"
	}
	return fmt.Errorf("%s %s: %w%s", operation, path, err, way)
}
