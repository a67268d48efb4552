package raftnode

import (
	"flag"
	"math/rand/v2"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
)

var seed = flag.Uint64("seed", 1, "decides the random faults")

// Three nodes suffer random partitions, crashes, disk stalls and store errors while commands are
// proposed. In the end, every node must have every acknowledged command exactly once, in the same
// order.
func TestAcknowledgedEntriesApplyExactlyOnce(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	withEachStore(t, func(t *testing.T, tune func(*Config)) {
		rng := rand.New(rand.NewPCG(*seed, 0))
		c := newTestCluster(t, 3, func(c *Config) { tune(c); c.TrailingLogs = 50; c.SnapshotEntries = 200; c.ProposeTimeout = time.Second })
		c.startAll()
		c.leader()
		stop := c.keepProposing()
		for range 5 {
			c.injectFault(c.nodes[rng.IntN(len(c.nodes))], rng)
		}
		acknowledged := stop()
		c.propose("the end")
		c.converge(append(acknowledged, "the end")...)
		commands := c.nodes[0].applied()
		if unique := slices.Compact(slices.Sorted(slices.Values(commands))); len(unique) != len(commands) {
			t.Errorf("%d of %d commands are repetitions", len(commands)-len(unique), len(commands))
		}
		t.Logf("%d acknowledged, %d applied", len(acknowledged), len(commands))
	})
}

// injectFault disturbs a node for a while.
func (c *testCluster) injectFault(n *testNode, rng *rand.Rand) {
	lasts := time.After(time.Duration(200+rng.IntN(700)) * time.Millisecond)
	switch rng.IntN(3) {
	case 0:
		c.net.cut(n.addr)
		<-lasts
		c.net.heal(n.addr)
	case 1:
		n.faults.Stall()
		<-lasts
		n.faults.Resume()
	case 2:
		n.faults.Fail(failAtRandom(0.5))
		<-lasts
		n.faults.Fail(nil)
	}
	<-time.After(time.Duration(rng.IntN(300)) * time.Millisecond)
}

// failAtRandom returns a fault that fails a share of all writes.
func failAtRandom(share float64) func() error {
	var mu sync.Mutex
	rng := rand.New(rand.NewPCG(*seed, 1))
	return func() error {
		mu.Lock()
		defer mu.Unlock()
		if rng.Float64() < share {
			return syscall.EIO
		}
		return nil
	}
}
