package state

import (
	"context"
	"crypto/sha256"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/raftnode"
)

// hashInterval is the cluster time between two hashes of the state. Hashing a million jobs takes 1.5 s
// of one core, a quarter of a percent of the interval.
const hashInterval = 10 * time.Minute

// maxKeptHashes is how many hashes a node remembers, since other nodes may compute theirs a little
// later.
const maxKeptHashes = 3

// Hash is a digest of the state after a log entry. Nodes of the same build with equal states have
// equal hashes.
type Hash struct {
	Index uint64
	Sum   fsm.Digest
}

// hasher hashes the state whenever the cluster's time passes a multiple of the interval. That time
// comes from the commands, so every node hashes after the same entry.
type hasher struct {
	interval atomic.Int64    // milliseconds
	next     chan snapshotAt // the newest state to be hashed
	taken    chan struct{}   // signals a new hash

	mu     sync.Mutex
	latest []Hash // newest first
}

type snapshotAt struct {
	index uint64
	state *fsm.State
}

func newHasher() *hasher {
	h := &hasher{next: make(chan snapshotAt, 1), taken: make(chan struct{}, 1)}
	h.interval.Store(hashInterval.Milliseconds())
	return h
}

// isDue reports whether the state must be hashed after an entry that moved the time from before to
// after, in milliseconds.
func (h *hasher) isDue(before, after int64) bool {
	every := h.interval.Load()
	return before/every != after/every
}

// queueState queues a state for hashing; only one goroutine may call it. It replaces a state that is
// still queued, because a node that has just started applies entries faster than it can hash.
func (h *hasher) queueState(index uint64, state *fsm.State) {
	select {
	case <-h.next:
	default:
	}
	h.next <- snapshotAt{index, state}
}

// run hashes the queued states until ctx ends.
func (h *hasher) run(ctx context.Context) {
	for {
		select {
		case s := <-h.next:
			sum := sha256.New()
			if _, err := s.state.WriteTo(raftnode.Slowly(sum, ctx.Done())); err != nil {
				return // the node is stopping
			}
			h.recordHash(Hash{s.index, fsm.Digest(sum.Sum(nil))})
		case <-ctx.Done():
			return
		}
	}
}

func (h *hasher) recordHash(newest Hash) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.latest = slices.Insert(h.latest, 0, newest)
	h.latest = h.latest[:min(len(h.latest), maxKeptHashes)]
	syncs.Wake(h.taken)
}

// SetHashInterval changes the cluster time between two hashes. It must be the same on all nodes.
func (s *Store) SetHashInterval(d time.Duration) { s.machine.hashes.interval.Store(d.Milliseconds()) }

// Hashed returns a channel that receives a value after each new hash.
func (s *Store) Hashed() <-chan struct{} { return s.machine.hashes.taken }

// Hashes returns the newest hashes of this node's state, newest first.
func (s *Store) Hashes() []Hash {
	h := s.machine.hashes
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.latest)
}
