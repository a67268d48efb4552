package leader

import (
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/weirbuild/weir/raftnode"
)

// A single node cannot hand over. The simulation has a scenario in which another node takes over.
func TestStuckLeaderIsUnreadyUntilItRecovers(t *testing.T) {
	t.Parallel()
	config := shortTTL
	config.watchdogInterval = 150 * time.Millisecond
	c := newCluster(t, config)
	node, term := c.store.Node(), c.term()
	term.mu.Lock()
	unlock := sync.OnceFunc(term.mu.Unlock)
	defer unlock()
	c.eventually("the node is unready", func() bool { return node.Status().Why == stuckReason })
	if _, err := c.leader.Explain(1); !errors.Is(err, raftnode.ErrNotLeader) {
		t.Errorf("a call that needs the lock: %v", err)
	}
	unlock()
	c.eventually("the node is ready again", func() bool { return node.Status().Ready })
}
