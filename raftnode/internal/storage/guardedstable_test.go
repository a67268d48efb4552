package storage

import (
	"errors"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// failingStable is a stable store whose next writes fail.
type failingStable struct {
	*raft.InmemStore
	failures int
}

func (s *failingStable) SetUint64(key []byte, value uint64) error {
	if s.failures > 0 {
		s.failures--
		return syscall.ENOSPC
	}
	return s.InmemStore.SetUint64(key, value)
}

func (*failingStable) Close() error { return nil }

func newGuardedStable(failures int, closing <-chan struct{}) *guardedStable {
	store := &failingStable{raft.NewInmemStore(), failures}
	return &guardedStable{
		store: store, open: func() (stableStore, error) { return store, nil }, awaitLogWrites: func() {}, deadline: time.Hour,
		health: &diskHealth{}, metrics: newMetrics(), log: hclog.NewNullLogger(), closing: closing,
	}
}

func TestStableStoreRetriesAFailedWrite(t *testing.T) {
	g := newGuardedStable(2, nil)
	must(t, g.SetUint64(termKey, 7))
	if term, err := g.GetUint64(termKey); term != 7 || err != nil {
		t.Errorf("the term is %d, %v", term, err)
	}
}

// While the node stops, a failed write of the term is reported as a success, and later votes
// are refused. NewRaft panics if storing the term fails, so this test also fails if Raft renames the
// term's key.
func TestStableStoreHidesOnlyALostTermWhileTheNodeStops(t *testing.T) {
	closing := make(chan struct{})
	close(closing)
	g := newGuardedStable(1000, closing)
	c := raft.DefaultConfig()
	c.LocalID, c.Logger = "n1", hclog.NewNullLogger()
	_, wire := raft.NewInmemTransport("")
	r, err := raft.NewRaft(c, &raft.MockFSM{}, raft.NewInmemStore(), g, raft.NewInmemSnapshotStore(), wire)
	must(t, err)
	must(t, r.Shutdown().Error())
	if err := g.Set(voteCandidateKey, []byte("n2")); !errors.Is(err, ErrClosed) {
		t.Errorf("a vote that was not stored: %v", err)
	}
}
