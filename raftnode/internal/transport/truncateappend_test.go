package transport

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weirbuild/weir/raftnode/internal/identity"
	"github.com/weirbuild/weir/raftnode/internal/nodetest"
)

// gatedLog is a log store that blocks a write if it has an entry with an index above allowed.
type gatedLog struct {
	*raft.InmemStore
	allowed, waiting atomic.Uint64 // waiting: the last index of the latest write
	moved            *sync.Cond
}

func (l *gatedLog) StoreLogs(logs []*raft.Log) error {
	last := logs[len(logs)-1].Index
	l.waiting.Store(last)
	l.moved.L.Lock()
	defer l.moved.L.Unlock()
	for last > l.allowed.Load() {
		l.moved.Wait()
	}
	return l.InmemStore.StoreLogs(logs)
}

func (l *gatedLog) allowUpTo(index uint64) {
	l.moved.L.Lock()
	defer l.moved.L.Unlock()
	l.allowed.Store(index)
	l.moved.Broadcast()
}

// directWire is a Wire whose calls reach Raft without a node.
type directWire struct{ *Wire }

func (w directWire) Consumer() <-chan raft.RPC { return w.NetworkTransport.Consumer() }

// startTwoOfThree runs Raft over our transport on two of three voters, and has the first elected.
// Their timeouts are so long that a busy machine changes nothing.
func startTwoOfThree(t *testing.T, followerLog raft.LogStore) (leader, follower *raft.Raft) {
	members := raft.Configuration{Servers: []raft.Server{{ID: "down", Address: "without a port"}}}
	var wires []*raft.NetworkTransport
	for _, id := range []raft.ServerID{"leader", "follower"} {
		tcp, err := raft.NewTCPTransportWithConfig("127.0.0.1:0", nil, &raft.NetworkTransportConfig{
			Logger: nodetest.Logger(string(id)), MaxPool: 4, MaxRPCsInFlight: 1, Timeout: time.Minute,
		})
		must(t, err)
		t.Cleanup(func() { _ = tcp.Close() })
		wires = append(wires, tcp)
		members.Servers = append(members.Servers, raft.Server{ID: id, Address: tcp.LocalAddr()})
	}
	start := func(id raft.ServerID, logs raft.LogStore, wire raft.Transport) *raft.Raft {
		c := raft.DefaultConfig()
		c.LocalID, c.Logger = id, nodetest.Logger(string(id))
		c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = time.Hour, time.Hour, time.Hour
		stable, snapshots := raft.NewInmemStore(), raft.NewInmemSnapshotStore()
		must(t, raft.BootstrapCluster(c, logs, stable, snapshots, wire, members))
		r, err := raft.NewRaft(c, &raft.MockFSM{}, logs, stable, snapshots, wire)
		must(t, err)
		t.Cleanup(func() { must(t, r.Shutdown().Error()) })
		return r
	}
	follower = start("follower", followerLog, wires[1])
	const firstLeadersTerm = 2
	leader = start("leader", raft.NewInmemStore(), directWire{&Wire{
		NetworkTransport: wires[0], Term: func() (uint64, bool) { return firstLeadersTerm, true },
		IsHeldBack:    func(identity.NodeID) bool { return false },
		OnAnswer:      func(identity.NodeID, uint64, time.Time, uint64) {},
		OnVoteRequest: func(uint64) {},
	}})
	stand := &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}}
	must(t, wires[1].TimeoutNow("leader", wires[0].LocalAddr(), stand, &raft.TimeoutNowResponse{}))
	return leader, follower
}

func awaitIndex(t *testing.T, what string, index func() uint64, least uint64) {
	t.Helper()
	eventually(t, what, func() error {
		if have := index(); have < least {
			return fmt.Errorf("at index %d, want %d", have, least)
		}
		return nil
	})
}

// truncateAppend is safe only as long as Raft reads the truncated request to learn which entries
// were sent.
func TestEntryThatWasCutOffCommitsOnlyOnceItIsSent(t *testing.T) {
	t.Parallel()
	const configuration, noop, sent, cutOff = 1, 2, 3, 4 // indexes of the log's entries
	log := &gatedLog{InmemStore: raft.NewInmemStore(), moved: sync.NewCond(&sync.Mutex{})}
	log.allowUpTo(configuration)
	leader, follower := startTwoOfThree(t, log)
	defer log.allowUpTo(cutOff)

	// While the first append is blocked, two more entries accumulate. Raft puts both into the next
	// append.
	awaitIndex(t, "the leader's first append", log.waiting.Load, noop)
	leader.Apply(make([]byte, maxAppend), 0)
	last := leader.Apply([]byte("cut off"), 0)
	awaitIndex(t, "both entries in the leader's log", leader.LastIndex, cutOff)

	log.allowUpTo(sent)
	awaitIndex(t, "the commit of the entry that was sent", leader.CommitIndex, sent)
	awaitIndex(t, "the append of the entry that was cut off", log.waiting.Load, cutOff)
	if committed, stored := leader.CommitIndex(), follower.LastIndex(); committed != sent || stored != sent {
		t.Fatalf("the leader committed up to %d and its only follower stored up to %d, want %d for both", committed, stored, sent)
	}

	log.allowUpTo(cutOff)
	awaitIndex(t, "the commit of the entry that was cut off", leader.CommitIndex, cutOff)
	must(t, last.Error())
}
