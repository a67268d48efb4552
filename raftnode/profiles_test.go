package raftnode

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// slower is a profile that differs from the profile patient, but can run in the same cluster.
var slower = Profile{"slower", 1600 * time.Millisecond, 1600 * time.Millisecond, 1600 * time.Millisecond, 3 * time.Second}

// mixedCluster returns a cluster in which each node runs the profile given for its name.
func mixedCluster(t *testing.T, nodes int, profile map[string]Profile) *testCluster {
	return newTestCluster(t, nodes, func(c *Config) {
		if p, ok := profile[c.Name]; ok {
			c.Profile = p
		}
		c.Registerer = prometheus.NewRegistry()
	})
}

func (n *testNode) checkWarning(want string) error {
	s := n.node.Status()
	if (want == "" && s.Warning == "") || (want != "" && strings.Contains(s.Warning, want)) {
		return nil
	}
	return fmt.Errorf("%s warns %q, want %q", n.name, s.Warning, want)
}

func TestNodeWithAnotherProfileDoesNotJoin(t *testing.T) {
	t.Parallel()
	profile := map[string]Profile{"n2": slower}
	c := mixedCluster(t, 1, profile)
	c.startAll()
	c.propose("a")
	odd := c.add("n2")
	odd.start()
	eventually(t, "the refusal", func() error {
		s := odd.node.Status()
		for _, want := range []string{"the leader, node n1, runs profile patient (1500 ms)", "node n2 would join with slower (1600 ms)", profileMismatchHint} {
			if s.Ready || !strings.Contains(s.Why, want) || strings.Contains(s.Why, "no leader") {
				return fmt.Errorf("ready: %v, and it says %q", s.Ready, s.Why)
			}
		}
		return nil
	})
	if members := c.nodes[0].node.Members(); len(members) != 1 {
		t.Fatalf("it is a member: %v", members)
	}
	odd.kill()
	delete(profile, "n2")
	odd.start()
	c.voters("n1", "n2")
	c.converge("a")
}

func TestProfileIsChangedOnOneNodeAfterTheOther(t *testing.T) {
	t.Parallel()
	profile := map[string]Profile{}
	c := mixedCluster(t, 3, profile)
	c.startAll()
	c.voters("n1", "n2", "n3")
	for i, n := range c.nodes {
		must(t, n.shutdown())
		profile[n.name] = slower
		n.start()
		command := fmt.Sprint(i)
		c.propose(command)
		c.converge(command)
		eventually(t, n.name+" to be ready", func() error {
			if s := n.node.Status(); !s.Ready {
				return errors.New(s.Why)
			}
			return nil
		})
		if i > 0 {
			continue
		}
		eventually(t, "a warning", func() error {
			leader := c.leader()
			if leader == n { // as the leader, the changed node warns about both other nodes
				return leader.checkWarning("node n2 runs profile patient (1500 ms), node n3 runs profile patient")
			}
			return leader.checkWarning("node n1 runs profile slower (1600 ms), this node runs patient (1500 ms): " + profileMismatchHint)
		})
	}
	c.voters("n1", "n2", "n3")
	for _, n := range c.nodes {
		eventually(t, "the end of the warnings", func() error { return n.checkWarning("") })
	}
}
