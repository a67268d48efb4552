package storage

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"
	"uuid"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/weirbuild/weir/raftnode/internal/identity"
)

// The kinds of log store.
const (
	Bolt = "bolt"
	WAL  = "wal"
)

// stopTimeout is how long Close waits for a disk that hangs.
const stopTimeout = 5 * time.Second

// Config says where and how a node stores its data.
type Config struct {
	DataDir  string        // made if missing
	LogStore string        // Bolt or WAL
	Deadline time.Duration // a write that takes longer is a stall
	Logger   hclog.Logger

	Leadership Leadership      // asked when a write to the log is slow
	Stopping   <-chan struct{} // closed when the node stops, so that failed writes are no longer retried

	Faults     *Faults // for tests; nil: none
	WALSegment int     // size of a segment, for tests; 0: the default
}

// Store is an open data directory. Its exported fields hold what Open found, and do not change.
// The directory has Raft's log, its snapshots, and its stable store, which holds the term and the vote.
type Store struct {
	NodeID    identity.NodeID
	ClusterID identity.ClusterID // empty: the node belonged to no cluster
	HasState  bool               // there was a log entry or a snapshot
	Unfit     string             // the reason given to MarkUnfit; empty: none
	Snapshots *raft.FileSnapshotStore

	config Config
	dir    *dataDir
	health diskHealth
	log    *guardedLog
	stable *guardedStable

	knownFloor uint64 // an index that the log had reached before this start; a shorter log has lost entries
}

// Open locks a data directory, opens its stores and checks them.
func Open(config Config) (*Store, error) {
	s := &Store{config: config}
	for _, step := range []func() error{s.openStores, s.checkStores, s.resolveIDs} {
		if err := step(); err != nil {
			return nil, errors.Join(err, s.Close())
		}
	}
	return s, nil
}

func (s *Store) openStores() (err error) {
	c := &s.config
	m := newMetrics()
	log := s.config.Logger.Named("store")
	if s.dir, err = openDataDir(c.DataDir); err != nil {
		return err
	}
	s.log = &guardedLog{
		open: c.openLog, monotonic: c.LogStore == WAL, deadline: c.Deadline, leadership: c.Leadership,
		health: &s.health, metrics: m, log: log, closing: c.Stopping,
		hasLostTerm: func() bool { return s.stable.hasLostTerm.Load() },
	}
	if err := CheckStore(c.DataDir, c.LogStore); err != nil {
		return err
	}
	s.stable = &guardedStable{
		open: c.openStable, awaitLogWrites: s.log.awaitAbandonedWrites, deadline: c.Deadline,
		health: &s.health, metrics: m, log: log, closing: c.Stopping, probing: make(chan struct{}, 1),
	}
	s.stable.probing <- struct{}{}
	if s.stable.store, err = c.openStable(); err != nil {
		return err
	}
	s.knownFloor, err = readFloor(s.stable.store, filepath.Join(c.DataDir, stableFile))
	if err != nil {
		return err
	}
	if err := checkLogExists(mainLogFile(c.DataDir, c.LogStore), s.knownFloor); err != nil {
		return err
	}
	if s.log.store, err = c.openLog(); err != nil {
		return err
	}
	s.Snapshots, err = openSnapshots(c.DataDir, c.Logger.Named("snapshots"))
	return err
}

// checkStores refuses stores that have lost data.
func (s *Store) checkStores() error {
	stable := filepath.Join(s.config.DataDir, stableFile)
	last, snapshot, err := checkLog(s.LogPath(), s.log.store, s.Snapshots, s.knownFloor)
	if err != nil {
		return err
	}
	s.HasState = last > 0 || snapshot > 0
	if s.HasState {
		if err := checkTerm(s.stable.store, stable); err != nil {
			return err
		}
	}
	if s.Unfit, err = s.dir.readUnfit(); err != nil {
		return err
	}
	s.log.floor = &minLastIndex{stable: s.stable, index: s.knownFloor, appended: last}
	s.log.floor.raiseToLastAppend()
	return s.dropConflictingLog(last)
}

// dropConflictingLog deletes a log that disagrees with the newest snapshot. It is left if the node
// was killed after it had received that snapshot from the leader, and before it deleted the log.
func (s *Store) dropConflictingLog(last uint64) error {
	metas, err := s.Snapshots.List()
	if err != nil || len(metas) == 0 {
		return err
	}
	var entry raft.Log
	err = s.log.store.GetLog(metas[0].Index, &entry)
	if errors.Is(err, raft.ErrLogNotFound) || (err == nil && entry.Term == metas[0].Term) {
		return nil
	}
	if err == nil {
		err = checkSnapshotOpens(s.Snapshots, metas[0].ID)
	}
	if err == nil {
		err = s.log.DeleteRange(1, last)
	}
	if err != nil {
		return ExplainStore("clean log store", s.LogPath(), err)
	}
	return nil
}

// resolveIDs determines the ids of this node and its cluster.
func (s *Store) resolveIDs() error {
	if err := s.dropIDOfLostData(); err != nil {
		return err
	}
	id, err := s.dir.nodeID(s.HasState)
	if err != nil {
		return err
	}
	s.NodeID = id
	if s.ClusterID, err = s.dir.clusterID(); err != nil || s.ClusterID != "" || !s.HasState {
		return err
	}
	// The cluster's id is missing. If the node crashed right after bootstrap wrote the first entry,
	// no other node knows that cluster yet, so a new id can still be chosen.
	if last, err := s.log.LastIndex(); err != nil || last > 1 {
		return errors.Join(err, fmt.Errorf("%s is missing, but the directory has a node's data: copy the file from another node of the cluster",
			filepath.Join(s.config.DataDir, clusterIDFile)))
	}
	s.ClusterID = identity.ClusterID(uuid.New().String())
	return s.dir.setClusterID(s.ClusterID)
}

// dropIDOfLostData gives a new node id to a member that has lost its log, its snapshots and its
// term together. With the old id, its vote could elect a leader that lacks entries that it has
// acknowledged. The file of member addresses shows the loss, because only a node that has had a log
// saves that file.
func (s *Store) dropIDOfLostData() error {
	if s.HasState || !fileExists(filepath.Join(s.dir.path, addressesFile)) {
		return nil
	}
	term, err := s.stable.store.GetUint64(termKey)
	if err != nil && !errors.Is(err, errKeyNotFound) {
		return ExplainStore("read", filepath.Join(s.dir.path, stableFile), err)
	}
	if term > 0 {
		return nil
	}
	s.config.Logger.Warn("this node's Raft data is gone: it joins as a new node, and copies the data from the others", "dir", s.dir.path)
	return s.dir.writeLine(nodeIDFile, uuid.New().String())
}

// Close releases the directory. Close Config.Stopping first, so that no write is still being retried.
func (s *Store) Close() error {
	var errs []error
	if s.log != nil {
		errs = append(errs, s.log.closeStore())
	}
	if s.stable != nil && s.stable.store != nil {
		errs = append(errs, s.stable.closeStore(s.log.floor.closeFloor))
	}
	if s.dir != nil {
		errs = append(errs, s.dir.releaseLock())
	}
	return errors.Join(errs...)
}

// Log returns the log store for Raft. It is also a raft.MonotonicLogStore.
func (s *Store) Log() raft.LogStore { return s.log }

// Stable returns the stable store for Raft.
func (s *Store) Stable() raft.StableStore { return s.stable }

// OfflineLog returns the log store without retries, for work on a stopped node.
func (s *Store) OfflineLog() raft.LogStore { return s.log.store }

// AdvanceTerm stores and returns a term that is higher than both the stored term and least. Use it
// only on a stopped node.
func (s *Store) AdvanceTerm(least uint64) (uint64, error) {
	path := filepath.Join(s.config.DataDir, stableFile)
	term, err := s.stable.store.GetUint64(termKey)
	if err != nil {
		return 0, ExplainStore("read", path, err)
	}
	term = max(term, least) + 1
	if err := s.stable.store.SetUint64(termKey, term); err != nil {
		return 0, ExplainStore("write", path, err)
	}
	return term, nil
}

// LogPath returns the file or directory of the log store.
func (s *Store) LogPath() string {
	if s.config.LogStore == WAL {
		return filepath.Join(s.config.DataDir, walLogDir)
	}
	return filepath.Join(s.config.DataDir, boltLogFile)
}

// SnapshotPath returns the directory of the snapshots.
func (s *Store) SnapshotPath() string { return filepath.Join(s.config.DataDir, snapshotDir) }

// ProbeDisk writes to the disk once, to show that it works.
func (s *Store) ProbeDisk(ctx context.Context) error { return s.stable.probeDisk(ctx) }

// DiskProblems describes what is wrong with the disk now, or is empty.
func (s *Store) DiskProblems() string { return s.health.String() }

// LastGiveUp returns when a slow write last made this node step down, or the zero time.
func (s *Store) LastGiveUp() time.Time {
	if at := s.log.steppedDownAt.Load(); at != nil {
		return *at
	}
	return time.Time{}
}

// SetClusterID records the cluster that the node belongs to.
func (s *Store) SetClusterID(id identity.ClusterID) error { return s.dir.setClusterID(id) }

// MarkAddedByHand records that an operator added this node, so it does not ask to become a voter.
func (s *Store) MarkAddedByHand() error {
	return s.dir.writeLine(byHandFile, "This node was added with 'weir raft add'. That also decides whether it votes.")
}

// WasAddedByHand reports whether MarkAddedByHand was ever called.
func (s *Store) WasAddedByHand() bool { return fileExists(filepath.Join(s.dir.path, byHandFile)) }

// MarkUnfit records why the node's state cannot be trusted. The record stays until the node is
// reset.
func (s *Store) MarkUnfit(why string) error { return s.dir.writeLine(unfitFile, why) }

// SaveAddresses records the other members' addresses for StoredAddresses.
func (s *Store) SaveAddresses(addresses []string) error {
	return s.dir.writeLine(addressesFile, strings.Join(addresses, "\n"))
}
