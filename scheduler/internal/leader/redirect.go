package leader

import (
	"fmt"
	"time"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
)

// These set how long an outgoing leader polls for its successor. After a leadership transfer, the
// successor is known once the votes are on disk. A leader that lost an election may never learn its
// successor.
const (
	successorTimeout      = 100 * time.Millisecond
	successorPollInterval = 2 * time.Millisecond
)

// redirectWorkers tells the workers who the new leader is, if that becomes known soon enough. They
// then connect to it directly instead of trying every node.
func (t *term) redirectWorkers() {
	next, ok := t.awaitNextLeader()
	if !ok {
		return
	}
	to := &pb.Redirect{Leader: next.Address, Addresses: t.memberAddresses(), Why: fmt.Sprintf("node %s is the leader now", next.Name)}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range t.pools {
		for _, m := range p.heartbeats.workers {
			if m.session != nil {
				m.session.endOnError(m.session.out.queueRedirect(to))
			}
		}
	}
}

func (t *term) awaitNextLeader() (raftnode.Peer, bool) {
	node := t.store.Node()
	ticker := time.NewTicker(successorPollInterval)
	defer ticker.Stop()
	for until := time.Now().Add(successorTimeout); time.Now().Before(until); <-ticker.C {
		if p, ok := node.Leader(); ok && p.ID != node.ID() {
			return p, true
		}
	}
	return raftnode.Peer{}, false
}

// memberAddresses returns the addresses of all members.
func (t *term) memberAddresses() []string {
	var all []string
	for _, m := range t.store.Node().Members() {
		all = append(all, m.Address)
	}
	return all
}
