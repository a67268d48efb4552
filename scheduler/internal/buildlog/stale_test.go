//go:build linux

package buildlog

import (
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
)

// Stale readers are served from the followers' own copies. The leader pushes the log to two of the
// four followers, and the other two have to fetch it.
func TestStaleReadersDoNotReachTheLeader(t *testing.T) {
	t.Parallel()
	testenv.Slow(t, "takes seconds")
	const each = 10
	followers := []raftnode.NodeID{"n2", "n3", "n4", "n5"}
	c, w := startCluster(t, "n1", "n2", "n3", "n4", "n5")
	l, id := w.beginLog()
	var read atomic.Int64
	var readers sync.WaitGroup
	t.Cleanup(readers.Wait)
	for i := range each * len(followers) {
		n := c.node(followers[i/each])
		readers.Go(func() {
			var text strings.Builder
			complete := false
			err := n.Read(t.Context(), &pb.ReadLogRequest{Job: id.Job, Follow: true, Stale: true}, func(d *pb.LogData) error {
				text.Write(d.Data)
				read.Add(int64(len(d.Data)))
				complete = d.Complete
				return nil
			})
			if err != nil || !complete || text.String() != "one\ntwo\nend\n" {
				t.Errorf("%s: %q, complete: %v, %v", n.id, text.String(), complete, err)
			}
		})
	}
	size := 0
	for _, line := range []string{"one\n", "two\n"} {
		writeLog(t, l, line)
		size += len(line)
		testenv.WaitUntil(t, "all readers have "+line, func() bool { return int(read.Load()) == size*each*len(followers) })
	}
	leader := c.node("n1")
	if open, sent := leader.hub.countReaders(), int(counterValue(leader.metrics.out)); open > 0 || sent > size*len(followers) {
		t.Errorf("the leader has %d readers, and has sent %d bytes of a log of %d", open, sent, size)
	}
	writeLog(t, l, "end\n")
	endLog(t, l)
	readers.Wait()
}
