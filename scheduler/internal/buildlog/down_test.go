//go:build linux

package buildlog

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/workerd/spool"
)

// startWithHoldersDown starts a cluster of five nodes with one complete log, whose only two holders
// are down. It returns their ids in away and their directories in dirs. It needs a fake clock.
func startWithHoldersDown(t *testing.T) (c *cluster, id spool.ID, away []raftnode.NodeID, dirs []string) {
	t.Helper()
	c, w := startMemoryCluster(t, "n1", "n2", "n3")
	l, id := w.beginLog()
	writeLog(t, l, "kept\n")
	endLog(t, l)
	for _, holder := range c.awaitCompleteLog(id).Holders {
		away = append(away, raftnode.NodeID(holder))
	}
	for _, n := range []raftnode.NodeID{"n1", "n2", "n3"} { // a third copy may be on its way
		if !slices.Contains(away, n) {
			c.kill(c.node(n))
			c.remove(n)
		}
	}
	for _, n := range away {
		dirs = append(dirs, c.node(n).dir)
		c.kill(c.node(n))
	}
	for _, n := range []raftnode.NodeID{"n4", "n5", "n6"} {
		c.start(n, t.TempDir())
	}
	return c, id, away, dirs
}

// If the only nodes that have a complete log are down, readers soon learn which nodes these are,
// even readers that follow. The log is readable again when one holder is back.
func TestHoldersThatAreDown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, id, away, dirs := startWithHoldersDown(t)
		want := []string{string(away[0]), string(away[1]), "had it but do not answer", "weir status"}
		begun := time.Now()
		got, last, err := c.node("n4").read(t.Context(), readRequest(id))
		if err != nil || got != "" || last.GetComplete() {
			t.Fatalf("%q, %v, %v", got, last, err)
		}
		for _, part := range want {
			if !strings.Contains(last.IncompleteWhy, part) {
				t.Errorf("it says %q, want also %q", last.IncompleteWhy, part)
			}
		}
		t.Logf("after %v: %s", time.Since(begun), last.IncompleteWhy)

		begun = time.Now()
		x := followLog(t.Context(), id, func() []*node { return []*node{c.node("n5")} })
		err = <-x.done
		if took := time.Since(begun); err != nil || !strings.Contains(x.message().GetIncompleteWhy(), "do not answer") || took > 15*time.Second {
			t.Errorf("after %v, a follower gets %v, %v", took, x.message(), err)
		}
		c.start(away[0], dirs[0])
		c.node("n5").readComplete(fsm.JobID(id.Job), 1, "kept\n")
	})
}

// If a node reaches no majority, it may itself be cut off, and another node may have the log. So it
// answers with an error that makes the client try another node.
func TestHoldersThatAreOutOfReach(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, id, away, _ := startWithHoldersDown(t)
		c.kill(c.node("n5"))
		c.kill(c.node("n6"))
		_, last, err := c.node("n4").read(t.Context(), readRequest(id))
		if refusalKind(err) != "unavailable" || !strings.Contains(err.Error(), string(away[0])) {
			t.Errorf("%v, %v", last, err)
		}
	})
}

func TestDownNodesAreNamed(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "n1", "n2", "n3")
	r := &reader{Service: c.node("n1").Service, job: 7, attempt: 1}
	for want, log := range map[string]*pb.LogInfo{
		"no node that answers has the log of job 7, attempt 1; n2 had it but does not answer: restart it": {Holders: []string{"n2"}},
		"n2 and n3 had it but do not answer: restart one of them":                                         {Holders: []string{"n2", "n3"}},
		"n2 and n3 may have it but do not answer":                                                         {Holders: []string{"n1"}},
	} {
		if got := r.describeDownNodes(log, []raftnode.NodeID{"n2", "n3"}); !strings.Contains(got, want) {
			t.Errorf("said %q, want %q", got, want)
		}
	}
}
