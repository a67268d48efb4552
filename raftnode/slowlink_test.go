package raftnode

import (
	"crypto/rand"
	"fmt"
	"net"
	"path/filepath"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
)

// randomCommand is a command that no compression makes smaller.
func randomCommand(size int) string {
	b := make([]byte, size)
	_, _ = rand.Read(b)
	return string(b)
}

// catchesUp waits until the node has applied the given number of commands.
func (n *testNode) catchesUp(commands int) {
	n.cluster.t.Helper()
	eventually(n.cluster.t, n.name+" to catch up", func() error {
		if have := len(n.applied()); have != commands {
			return fmt.Errorf("%d of %d commands: %+v", have, commands, n.node.Status())
		}
		return nil
	})
}

func TestCatchingUpOverASlowLink(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Run("log", func(t *testing.T) {
		t.Parallel()
		c := newTestCluster(t, 3, func(c *Config) { c.Profile.RPC = time.Second }) // shorter than one append takes
		c.startAll()
		late := c.followers(c.leader())[0]
		late.kill()
		for range 80 {
			c.propose(randomCommand(50 << 10))
		}
		c.net.limitRate(500 << 10)
		late.start()
		late.catchesUp(80)
	})
	t.Run("snapshot", func(t *testing.T) {
		t.Parallel()
		c := newTestCluster(t, 3, func(c *Config) { c.TrailingLogs, c.Profile.RPC = 1, time.Second })
		c.startAll()
		late := c.followers(c.leader())[0]
		late.kill()
		for range 10 {
			c.propose(randomCommand(50 << 10))
		}
		c.snapshotAll()
		c.net.limitRate(200 << 10)
		late.start()
		late.catchesUp(10)
	})
}

// Raft reads a snapshot in its main loop, and casts no vote meanwhile.
func TestFollowerVotesAfterItsLeaderVanishedDuringASnapshot(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	held := make(chan net.Conn, 1000)
	t.Cleanup(func() {
		for len(held) > 0 {
			testenv.Receive(t, held).Close()
		}
	})
	c := newTestCluster(t, 3, func(c *Config) { c.TrailingLogs = 1 })
	c.net.holdOpen = func(conn net.Conn) { held <- conn }
	c.startAll()
	late := c.followers(c.leader())[0]
	late.kill()
	for range 20 {
		c.propose(randomCommand(50 << 10))
	}
	c.snapshotAll()
	c.net.limitRate(100 << 10)
	late.start()
	eventually(t, "the snapshot to be on its way", func() error {
		if partial, err := filepath.Glob(filepath.Join(late.dir, "snapshots", "*.tmp")); partial == nil {
			return fmt.Errorf("none is being written: %v", err)
		}
		return nil
	})
	c.net.cut(c.leader().addr)
	c.net.limitRate(0)
	late.catchesUp(20)
}
