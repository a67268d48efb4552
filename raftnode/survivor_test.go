package raftnode

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/raftnode/internal/identity"
)

// A cluster is recovered from one node of three. The others return with their old data. Although they are a
// majority of the old cluster, they cannot take part until they are reset.
func TestRecoverALostMajority(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	withEachStore(t, func(t *testing.T, tune func(*Config)) {
		c := newTestCluster(t, 3, func(c *Config) { tune(c); c.TrailingLogs = 1 })
		c.startAll()
		c.propose("in the snapshot")
		c.snapshotAll()
		c.propose("a")
		c.converge("a")
		survivor, old := c.nodes[0], c.nodes[1:]
		before := survivor.node.ClusterID()
		for _, n := range c.nodes {
			n.kill()
		}

		machine := &tally{}
		s, err := OpenSurvivor(survivor.config(), machine)
		must(t, err)
		if !slices.Equal(machine.commands, []string{"in the snapshot", "a"}) || s.Snapshot == 0 || s.Cluster != before ||
			len(s.Members) != 3 || s.Self.Name != survivor.name || s.Last < s.Committed || s.LastTerm == 0 {
			t.Errorf("found %v, %+v", machine.commands, s)
		}
		after, err := s.Recover(nil, []byte("recovered"))
		must(t, errors.Join(err, s.Close()))
		kept, ok := after.RecoveredFrom(before)
		if !ok || kept != (LogEnd{Term: s.LastTerm, Index: s.Last}) || !identity.IsRecoveryOf(after, before) || after.Origin() != string(before) {
			t.Errorf("cluster %s has become %s", before, after)
		}

		survivor.start()
		c.propose("b")
		c.voters(survivor.name)
		for _, n := range old {
			n.start()
		}
		for _, n := range old {
			err := testenv.Receive(t, n.ended)
			n.ended <- err
			_, final := errors.AsType[*ConfigError](err)
			if !final || !errors.Is(err, ErrWrongCluster) || !strings.Contains(err.Error(), "weir server reset") {
				t.Errorf("%s came back with its old data: %v", n.name, err)
			}
			if len(n.terms) > 0 {
				t.Errorf("%s has led with its old data", n.name)
			}
			_ = n.shutdown() // shutdown returns the error that was checked above
			_, err = Reset(n.dir, time.Now())
			must(t, err)
			n.start()
		}
		c.voters("n1", "n2", "n3")
		c.converge("in the snapshot", "a", "recovered", "b")
	})
}

// An empty node that waits for its cluster's leader joins the recovered cluster by itself.
func TestWaitingNodeJoinsTheRecoveredCluster(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := newTestCluster(t, 3, nil)
	c.startAll()
	c.propose("a")
	c.converge("a")
	survivor, empty := c.nodes[0], c.nodes[1]
	for _, n := range c.nodes[1:] {
		n.wipe()
	}
	empty.start()
	eventually(t, "the empty node to know its cluster", func() error {
		if id := empty.node.ClusterID(); id != survivor.node.ClusterID() {
			return fmt.Errorf("cluster %q", id)
		}
		return nil
	})
	survivor.kill()
	s, err := OpenSurvivor(survivor.config(), &tally{})
	must(t, err)
	_, err = s.Recover(nil)
	must(t, errors.Join(err, s.Close()))
	survivor.start()
	c.voters(survivor.name, empty.name)
	c.converge("a")
}

// The other survivors can follow a recovery that failed and was repeated, or that was run twice.
func TestRepeatedRecoveryCountsOnce(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := newTestCluster(t, 1, nil)
	c.startAll()
	c.propose("a")
	survivor := c.nodes[0]
	before := survivor.node.ClusterID()
	survivor.kill()
	recoverNode := func(diskError error) (ClusterID, error) {
		config := survivor.config()
		config.Faults = &Faults{}
		s, err := OpenSurvivor(config, &tally{})
		must(t, err)
		config.Faults.Fail(func() error { return diskError })
		id, err := s.Recover(nil)
		config.Faults.Fail(nil)
		return id, errors.Join(err, s.Close())
	}
	if _, err := recoverNode(errors.New("the disk is full")); err == nil {
		t.Fatal("the recovery has succeeded on a full disk")
	}
	first := StoredClusterID(survivor.dir)
	for range 2 {
		id, err := recoverNode(nil)
		if _, ok := id.RecoveredFrom(before); err != nil || !ok || id != first {
			t.Fatalf("cluster %s became %s, and then %s: %v", before, first, id, err)
		}
	}

	survivor.start()
	c.propose("b")
	c.converge("a", "b")
	survivor.kill()
	second, err := recoverNode(nil)
	if _, ok := second.RecoveredFrom(first); err != nil || !ok {
		t.Errorf("a recovery after the node had led made %s of %s: %v", second, first, err)
	}
	if _, ok := identity.RecoveredOn(second, "another node"); ok {
		t.Errorf("%s counts as recovered on another node", second)
	}
}

// A survivor that has copied the log only up to the recovery finds itself listed as a voter. That
// configuration is outdated, so it must keep asking to be promoted.
func TestVoteFromBeforeARecoveryDoesNotCount(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := newTestCluster(t, 3, nil)
	c.startAll()
	c.voters("n1", "n2", "n3")
	c.propose("a")
	c.converge("a")
	for _, n := range c.nodes {
		n.kill()
	}
	survivor := c.nodes[0]
	s, err := OpenSurvivor(survivor.config(), &tally{})
	must(t, err)
	recovered := identity.AfterRecovery(s.Cluster, "another node", LogEnd{Term: s.LastTerm, Index: s.Last})
	must(t, errors.Join(s.node.store.SetClusterID(recovered), s.Close()))
	survivor.start()
	eventually(t, "the survivor to ask for its vote", func() error {
		if survivor.node.raft.Load() == nil {
			return errors.New("it is still starting")
		}
		if survivor.node.findJoinState() != joinAsking {
			return errors.New("it takes itself for a voter")
		}
		return nil
	})
}
