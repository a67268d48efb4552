//go:build !riscv64

package storage

import (
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

// DefaultLogStore is the log store that a node uses unless its configuration names another.
const DefaultLogStore = Bolt

// errKeyNotFound is a stable store's answer for a key that was never set.
var errKeyNotFound = raftboltdb.ErrKeyNotFound

// boltLog is a bolt file as a log store.
type boltLog struct{ *raftboltdb.BoltStore }

func (boltLog) IsMonotonic() bool { return false }

func openBoltLog(path string) (logStore, error) {
	store, err := openBolt(path, newBoltStore)
	return boltLog{store}, err
}

func openBoltStable(path string) (stableStore, error) { return openBolt(path, newBoltStore) }

func newBoltStore(path string) (*raftboltdb.BoltStore, error) {
	return raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: boltOptions(), MsgpackUseNewTimeFormat: true})
}
