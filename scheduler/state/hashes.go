package state

import (
	"context"
	"crypto/sha256"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/raftnode"
)

// hashInterval is how much of the cluster's time lies between two hashes of the state. A hash of a
// million jobs takes 1.5 s of a core, a quarter of a percent of that time.
const hashInterval = 10 * time.Minute

// maxKeptHashes is how many hashes a node remembers: the others may take theirs a little later.
const maxKeptHashes = 3

// Hash sums up the state after a log entry. Nodes of one build with equal states have equal
// hashes.
type Hash struct {
	Index uint64
	Sum   fsm.Digest
}

// hasher takes a hash of the state whenever the cluster's time passes a multiple of a period.
// That time comes with the commands, so every node takes it after the same entry.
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

// isDue reports whether an entry that moved the time, in milliseconds, is followed by a hash.
func (h *hasher) isDue(before, after int64) bool {
	every := h.interval.Load()
	return before/every != after/every
}

// queueState is called by one goroutine. A state that still waits is dropped: a node that has just
// started applies entries faster than it could hash.
func (h *hasher) queueState(index uint64, state *fsm.State) {
	select {
	case <-h.next:
	default:
	}
	h.next <- snapshotAt{index, state}
}

// run takes the hashes until ctx ends.
func (h *hasher) run(ctx context.Context) {
	for {
		select {
		case s := <-h.next:
			sum := sha256.New()
			if _, err := s.state.WriteTo(raftnode.Slowly(sum, ctx.Done())); err != nil {
				return // the node stops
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
	select {
	case h.taken <- struct{}{}:
	default:
	}
}

// SetHashInterval changes how much of the cluster's time lies between two hashes. It must be the same on
// all nodes.
func (s *Store) SetHashInterval(d time.Duration) { s.machine.hashes.interval.Store(d.Milliseconds()) }

// Hashed has a value after each new hash.
func (s *Store) Hashed() <-chan struct{} { return s.machine.hashes.taken }

// Hashes returns the newest hashes of this node's state, newest first.
func (s *Store) Hashes() []Hash {
	h := s.machine.hashes
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.latest)
}
