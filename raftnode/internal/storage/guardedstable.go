package storage

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/syncs"
)

// guardedStable is the stable store, which holds Raft's term and vote. Raft cannot handle its
// errors, so a write is tried again until it succeeds.
type guardedStable struct {
	open           func() (stableStore, error)
	awaitLogWrites func() // waits until no write to the log store hangs
	deadline       time.Duration
	health         *diskHealth
	metrics        *metrics
	log            hclog.Logger
	closing        <-chan struct{}

	mu    syncs.WaitRWMutex // guards store; held for writing only to replace it
	store stableStore

	hasLostTerm atomic.Bool // a term could not be stored while the node stopped
	voteTerm    uint64      // the term of the vote that Raft's main loop is storing; see SetUint64

	probing chan struct{} // holds one token while no probe is being written
}

// The keys under which Raft stores its term and its last vote.
var (
	termKey          = []byte("CurrentTerm")
	voteTermKey      = []byte("LastVoteTerm")
	voteCandidateKey = []byte("LastVoteCand")
)

var probeKey = []byte("weir-probe")

func (g *guardedStable) Get(key []byte) ([]byte, error) {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.store.Get(key)
}

func (g *guardedStable) GetUint64(key []byte) (uint64, error) {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.store.GetUint64(key)
}

func (g *guardedStable) Set(key, value []byte) error {
	err := g.retryWrite(key, func(s stableStore) error { return s.Set(key, value) })
	if err != nil || !slices.Equal(key, voteCandidateKey) {
		return err
	}
	return g.retryWrite(voteTermKey, func(s stableStore) error { return s.SetUint64(voteTermKey, g.voteTerm) })
}

// SetUint64 holds the term of a vote back until Set has stored the vote's candidate.
//
// Raft stores the term first. After a crash between the two writes, the node would believe that it
// has voted for the previous candidate in the new term, and would confirm that vote without a look at
// the candidate's log. A new candidate beside the previous term is harmless, since that term is over.
func (g *guardedStable) SetUint64(key []byte, value uint64) error {
	if slices.Equal(key, voteTermKey) {
		g.voteTerm = value
		return nil
	}
	return g.retryWrite(key, func(s stableStore) error { return s.SetUint64(key, value) })
}

// retryWrite repeats a write until it succeeds, and returns an error only when the node stops. It
// also waits while the log store hangs, so that the node does not win an election and then fail to
// lead.
func (g *guardedStable) retryWrite(key []byte, do func(stableStore) error) error {
	g.awaitLogWrites()
	if g.hasLostTerm.Load() {
		return g.shutdownError(key)
	}
	begun := time.Now()
	late := time.AfterFunc(g.deadline, func() { g.health.markFailing("stable store", "a write has not finished") })
	defer late.Stop()
	backoff := newBackoff()
	for failures := 1; ; failures++ {
		err := g.tryOnStore(do)
		if err == nil {
			late.Stop()
			g.metrics.store.WithLabelValues("stable").Observe(time.Since(begun).Seconds())
			if was, after := g.health.markHealthy("stable store"); was {
				g.log.Info("the stable store works again", "after", after.Round(time.Millisecond))
			}
			return nil
		}
		if g.health.markFailing("stable store", err.Error()) {
			g.log.Warn("the stable store failed; trying again", "error", err)
		}
		select {
		case <-time.After(backoff.Next()):
		case <-g.closing:
			return g.shutdownError(key)
		}
		if failures > 1 {
			g.reopenStore()
		}
	}
}

// shutdownError returns the result of a failed write while the node stops. For the term it returns
// nil, because Raft panics if it cannot store a term. Losing that term is harmless, since all
// further writes of votes and entries are refused.
func (g *guardedStable) shutdownError(key []byte) error {
	if slices.Equal(key, termKey) {
		g.hasLostTerm.Store(true)
		return nil
	}
	return ErrClosed
}

func (g *guardedStable) tryOnStore(do func(stableStore) error) error {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return do(g.store)
}

// reopenStore closes and reopens the store. If opening fails, the closed store stays in place, and
// the next write fails again.
func (g *guardedStable) reopenStore() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.log.Debug("closing the failed stable store", "error", g.store.Close())
	store, err := g.open()
	if err != nil {
		g.log.Debug("cannot reopen the stable store yet", "error", err)
		return
	}
	g.store = store
	g.metrics.reopened.Inc()
}

// probeDisk writes to the disk once, to show that it works.
func (g *guardedStable) probeDisk(ctx context.Context) error {
	select {
	case <-g.probing:
	case <-ctx.Done():
		return errors.New("an earlier probe of the disk has not finished")
	}
	ended := make(chan error, 1)
	go func() {
		ended <- g.tryOnStore(func(s stableStore) error { return s.Set(probeKey, []byte(time.Now().String())) })
		g.probing <- struct{}{}
	}()
	select {
	case err := <-ended:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// closeStore calls last for a final write, and then closes the store. It waits at most stopTimeout.
func (g *guardedStable) closeStore(last func()) error {
	ended := make(chan error, 1)
	go func() {
		last()
		g.mu.Lock()
		defer g.mu.Unlock()
		ended <- g.store.Close()
	}()
	select {
	case err := <-ended:
		return err
	case <-time.After(stopTimeout):
		return errors.New("close stable store: a write has not finished")
	}
}
