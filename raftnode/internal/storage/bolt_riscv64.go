package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"go.etcd.io/bbolt"
)

// DefaultLogStore is the log store that a node uses unless its configuration names another.
// raft-boltdb imports a library that does not compile for riscv64, so there is no bolt log store
// here.
const DefaultLogStore = WAL

// errKeyNotFound is a stable store's answer for a key that was never set. Raft compares its text.
var errKeyNotFound = errors.New("not found")

// stableBucket is where raft-boltdb keeps the values of a stable store.
var stableBucket = []byte("conf")

func openBoltLog(string) (logStore, error) {
	return nil, configError("there is no bolt log store on riscv64: start the node with --log-store wal; " +
		"if it has a log in a bolt store, reset it first ('weir server reset')")
}

// boltStable is a stable store in the format of raft-boltdb.
type boltStable struct{ *bbolt.DB }

func openBoltStable(path string) (stableStore, error) {
	db, err := openBolt(path, func(path string) (*bbolt.DB, error) { return bbolt.Open(path, 0o600, boltOptions()) })
	return boltStable{db}, err
}

func (s boltStable) Set(key, value []byte) error {
	return s.Update(func(tx *bbolt.Tx) error {
		bucket, err := tx.CreateBucketIfNotExists(stableBucket)
		if err != nil {
			return err
		}
		return bucket.Put(key, value)
	})
}

func (s boltStable) Get(key []byte) (value []byte, err error) {
	err = s.View(func(tx *bbolt.Tx) error {
		if bucket := tx.Bucket(stableBucket); bucket != nil {
			value = bytes.Clone(bucket.Get(key))
		}
		if value == nil {
			return errKeyNotFound
		}
		return nil
	})
	return value, err
}

func (s boltStable) SetUint64(key []byte, value uint64) error {
	return s.Set(key, binary.BigEndian.AppendUint64(nil, value))
}

func (s boltStable) GetUint64(key []byte) (uint64, error) {
	value, err := s.Get(key)
	if err != nil {
		return 0, err
	}
	if len(value) != 8 {
		return 0, fmt.Errorf("%s has %d bytes instead of 8", key, len(value))
	}
	return binary.BigEndian.Uint64(value), nil
}
