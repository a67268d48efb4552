package raftnode

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
)

// asked is one proposal of a test.
type asked struct {
	command string
	answers atomic.Int32
	err     error // valid once the proposal has been answered
}

// flood proposes commands to one node from several goroutines, each with a limited number in
// flight, until the node has been stopped.
type flood struct {
	node         *testNode
	callers      sync.WaitGroup
	acknowledged atomic.Int64 // number of proposals that succeeded

	mu  sync.Mutex
	all []*asked
}

func startFlood(n *testNode) *flood {
	f := &flood{node: n}
	for caller := range 8 {
		f.callers.Go(func() { f.propose(n.node, fmt.Sprintf("c%d", caller)) })
	}
	return f
}

func (f *flood) propose(node *Node, caller string) {
	window := make(chan struct{}, 64)
	closed := make(chan struct{})
	var once sync.Once
	for i := 0; ; i++ {
		select {
		case window <- struct{}{}:
		case <-closed:
			return
		}
		a := &asked{command: fmt.Sprintf("%s-%d", caller, i)}
		f.mu.Lock()
		f.all = append(f.all, a)
		f.mu.Unlock()
		node.ProposeAsync([]byte(a.command), func(_ any, err error) {
			switch {
			case a.answers.Add(1) > 1:
				return // verify reports the second answer
			case err == nil:
				f.acknowledged.Add(1)
			case errors.Is(err, ErrClosed):
				once.Do(func() { close(closed) })
			case errors.Is(err, ErrNotLeader):
				// slow down: all further proposals would fail at once until the node has stopped
				a.err = err
				time.AfterFunc(10*time.Millisecond, func() { <-window })
				return
			}
			a.err = err
			<-window
		})
	}
}

// verify checks the answers against the cluster's final state.
func (f *flood) verify(t *testing.T, state []string) (unknown int) {
	t.Helper()
	times := map[string]int{}
	for _, command := range state {
		times[command]++
	}
	for _, a := range f.all {
		if n := a.answers.Load(); n != 1 {
			t.Fatalf("%s was answered %d times", a.command, n)
		}
		switch n := times[a.command]; {
		case n > 1:
			t.Errorf("%s was applied %d times", a.command, n)
		case a.err == nil && n == 0:
			t.Errorf("%s was acknowledged and is lost", a.command)
		case errors.Is(a.err, ErrUnknownOutcome):
			unknown++
			if errors.Is(a.err, ErrClosed) || errors.Is(a.err, ErrNotLeader) {
				t.Errorf("the outcome of %s is unknown, and it was refused: %v", a.command, a.err)
			}
		case a.err != nil && n == 1:
			t.Errorf("%s was refused (%v) and was applied", a.command, a.err)
		}
	}
	return unknown
}

// A stopping node answers every proposal exactly once, and correctly.
func TestProposalsAreAnsweredOnceWhenTheNodeStops(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	for name, test := range map[string]struct {
		nodes int
		cut   bool
	}{"alone": {1, false}, "of three": {3, false}, "cut off from the others": {3, true}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newTestCluster(t, test.nodes, nil)
			c.startAll()
			leader := c.leader()
			f := startFlood(leader)
			eventually(t, "commits under way", func() error {
				if n := f.acknowledged.Load(); n < 2000 {
					return fmt.Errorf("%d are acknowledged", n)
				}
				return nil
			})
			if test.cut {
				c.net.cut(leader.addr)
				before := int64(-1)
				eventually(t, "an entry that nobody confirms", func() error {
					now := int64(f.acknowledged.Load())
					if now != before {
						before = now
						return errors.New("commits go on")
					}
					return nil
				})
			}
			must(t, leader.shutdown())
			f.callers.Wait()
			c.net.heal(leader.addr)
			leader.start()
			c.propose("after")
			c.converge("after")
			state := leader.applied()
			if unknown := f.verify(t, state); test.cut && unknown == 0 {
				t.Error("a node that was cut off knew the outcome of everything")
			}
			if !slices.Contains(state, f.all[0].command) {
				t.Error("the state lacks what was proposed first")
			}
		})
	}
}
