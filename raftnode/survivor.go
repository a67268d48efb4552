package raftnode

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weirbuild/weir/raftnode/internal/identity"
	"github.com/weirbuild/weir/raftnode/internal/storage"
)

// Survivor is the data of a stopped node whose cluster has permanently lost its majority.
type Survivor struct {
	Self    Peer // has the address at which the other members know this node
	Cluster ClusterID
	Members []Member // the members in the newest configuration in the log

	Last     uint64 // the last entry of the log
	LastTerm uint64 // the term of that entry
	Snapshot uint64 // the last entry in the newest readable snapshot; 0: there is none
	// Committed is the newest entry that is known to be committed. Commands after it may never
	// have been acknowledged.
	Committed uint64

	// lastElection is the index of the newest no-op entry, with which a leader begins its term. It
	// is 0 if there is none after the snapshot.
	lastElection uint64

	node  *Node
	close func() error
}

// OpenSurvivor opens the data directory of a stopped node, and applies its snapshot and log to the
// machine. The configuration must have DataDir; Name and Advertise are used if the
// node is no longer a member. The caller closes the survivor.
func OpenSurvivor(c Config, m Machine) (*Survivor, error) {
	// These callbacks are only for a running node.
	c.ApplyObserver = nil
	c.Unreadable = nil
	c.setDefaults()
	if !storage.HasNodeID(c.DataDir) {
		return nil, configError("%s has no node's data: check --data-dir; "+
			"if a reset or recovery was interrupted here, run 'weir server reset --force'", c.DataDir)
	}
	c.LogStore = storage.FindLogStore(c.DataDir, c.LogStore)
	s := &Survivor{node: &Node{config: c, log: c.Logger, stopping: make(chan struct{}), metrics: newMetrics(nil)}}
	s.close = sync.OnceValue(s.node.Close)
	if err := s.node.openStore(); err != nil {
		return nil, err
	}
	err := s.loadState(s.node.newReplica(m))
	if err != nil {
		return nil, errors.Join(err, s.node.store.Close())
	}
	return s, nil
}

// Close releases the data directory.
func (s *Survivor) Close() error { return s.close() }

func (s *Survivor) loadState(state *replica) (err error) {
	n := s.node
	if !n.hasState {
		return configError("%s has no data of a cluster yet: there is nothing to recover; "+
			"start the node, and it joins the others", n.config.DataDir)
	}
	defer func() {
		p := recover()
		if what, ok := p.(string); ok {
			// replica.Apply panics with a string for an entry that this program cannot apply
			err = errors.New(what)
		} else if p != nil {
			panic(p)
		}
	}()
	members, err := s.restoreSnapshot(state)
	if err != nil {
		return err
	}
	if err := s.replayLog(state, &members); err != nil {
		return err
	}
	s.Cluster = n.clusterID
	s.Self = n.self
	for _, m := range members.Servers {
		p := identity.PeerOf(m)
		s.Members = append(s.Members, Member{Peer: p, Voter: m.Suffrage == raft.Voter, Contact: -1})
		if p.ID == s.Self.ID {
			s.Self = p
		}
	}
	return nil
}

// restoreSnapshot reads the newest snapshot that can be read, as Raft does at a start.
func (s *Survivor) restoreSnapshot(state *replica) (members raft.Configuration, err error) {
	metas, err := s.node.store.Snapshots.List()
	if err != nil {
		return members, fmt.Errorf("list snapshots: %w", err)
	}
	var damaged error
	for _, meta := range metas {
		_, source, err := s.node.store.Snapshots.Open(meta.ID)
		if err == nil {
			err = errors.Join(state.Restore(source), source.Close())
		}
		if err == nil {
			s.Snapshot = meta.Index
			s.Last = meta.Index
			s.LastTerm = meta.Term
			s.Committed = meta.Index
			return meta.Configuration, nil
		}
		damaged = storage.ExplainStore("read snapshot", filepath.Join(s.node.store.SnapshotPath(), meta.ID), err)
	}
	return members, damaged
}

// replayLog applies the log after the snapshot.
func (s *Survivor) replayLog(state *replica, members *raft.Configuration) error {
	log := s.node.store.OfflineLog()
	path := s.node.store.LogPath()
	last, err := log.LastIndex()
	if err != nil {
		return storage.ExplainStore("read log store", path, err)
	}
	// indexes of the newest command entries, which may not be committed
	inFlight := make([]uint64, 0, maxEntriesInFlight+1)
	for index := s.Snapshot + 1; index <= last; index++ {
		var l raft.Log
		if err := log.GetLog(index, &l); err != nil {
			return storage.ExplainStore("read log store", path, fmt.Errorf("entry %d: %w", index, err))
		}
		switch l.Type {
		case raft.LogConfiguration:
			*members = raft.DecodeConfiguration(l.Data)
		case raft.LogNoop:
			s.lastElection = index
		case raft.LogCommand:
			state.Apply(&l)
			inFlight = append(inFlight, index)
			if len(inFlight) > maxEntriesInFlight {
				// The leader has at most maxEntriesInFlight uncommitted entries, so the oldest of
				// these was committed.
				s.Committed = inFlight[0]
				inFlight = append(inFlight[:0], inFlight[1:]...)
			}
		}
		s.Last = index
		s.LastTerm = l.Term
	}
	return nil
}

// Recover makes this node the only voter of its cluster, and gives the cluster a new id, so that no
// other member can take part with its old data. From then on, the whole log counts as committed.
// Recover adds the given commands to it. The members named in others stay, without a vote; see
// Follow. If Recover is interrupted, it can be repeated.
func (s *Survivor) Recover(others []string, commands ...[]byte) (ClusterID, error) {
	n := s.node
	// Store the new cluster id first. With the old id, this node could lead at the same time as an
	// old member.
	next := s.recoveredClusterID()
	if err := n.store.SetClusterID(next); err != nil {
		return "", err
	}
	term, err := n.store.AdvanceTerm(s.LastTerm)
	if err != nil {
		return "", err
	}
	members := raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(s.Self.ID), Address: identity.RaftAddress(s.Self)}}}
	for _, m := range s.Members {
		if m.ID != s.Self.ID && slices.Contains(others, m.Name) {
			members.Servers = append(members.Servers, raft.Server{
				Suffrage: raft.Nonvoter,
				ID:       raft.ServerID(m.ID),
				Address:  identity.RaftAddress(m.Peer),
			})
		}
	}
	entries := []*raft.Log{{Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(members)}}
	if len(commands) > 0 {
		entries = append(entries, &raft.Log{Type: raft.LogCommand, Data: encodeEntry(batchOf(commands))})
	}
	for i, l := range entries {
		l.Index = s.Last + 1 + uint64(i)
		l.Term = term
		l.AppendedAt = time.Now()
	}
	if err := n.store.OfflineLog().StoreLogs(entries); err != nil { // stores all entries or none
		return "", storage.ExplainStore("write log store", n.store.LogPath(), err)
	}
	return next, nil
}

// recoveredClusterID returns the id that a recovery gives the cluster. If the node has not led
// since it was last recovered, the recovery is only a repeat and the id stays the same. This
// matters because the other survivors can follow one recovery, but not two.
func (s *Survivor) recoveredClusterID() ClusterID {
	kept, ok := identity.RecoveredOn(s.Cluster, s.Self.ID)
	if ok && max(s.Snapshot, s.lastElection) <= kept.Index {
		return s.Cluster
	}
	return identity.AfterRecovery(s.Cluster, s.Self.ID, LogEnd{Term: s.LastTerm, Index: s.Last})
}

// Follow closes the survivor and resets it, so that it joins a cluster that was recovered on
// another node. It returns the directory with the old data. The node keeps its id, because the
// recovered cluster expects it under that id. That is safe, since the node has neither voted nor
// acknowledged an entry in the recovered cluster.
func (s *Survivor) Follow(recovered ClusterID, now time.Time) (kept string, err error) {
	if err := s.Close(); err != nil {
		return "", err
	}
	if kept, err = Reset(s.node.config.DataDir, now); err != nil {
		return "", err
	}
	return kept, storage.WriteIDs(s.node.config.DataDir, s.Self.ID, recovered)
}

func batchOf(commands [][]byte) (b batch) {
	for _, c := range commands {
		b.commands = append(b.commands, proposal{command: c})
		b.size += frameSize(c)
	}
	return b
}
