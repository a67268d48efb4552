//go:build linux

package buildlog

import (
	"slices"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/logtime"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/spool"
)

// readMarks returns the marks that come with the data of a log.
func (n *node) readMarks(t *testing.T, id spool.ID, wanted bool) (all logtime.Marks) {
	_ = n.Read(t.Context(), &pb.ReadLogRequest{Job: id.Job, Attempt: id.Attempt, Times: wanted, Stale: true}, func(d *pb.LogData) error {
		marks, err := logtime.Decode(d.Times)
		if len(d.Data) > 0 {
			all = all.Merge(marks)
		}
		return err
	})
	return all
}

func TestTimesComeFromAnyNodeAndSurviveAFailover(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "n1", "n2", "n3")
	c.createPoolAndWorker(nil)
	first := c.makeLeader("n1")
	c.propose(&pb.Command{Op: &pb.Command_SetFeatureLevel{SetFeatureLevel: &pb.SetFeatureLevel{Level: fsm.LogTimesLevel}}})
	l, id := c.startShipping(spool.Memory(room)).beginLog()
	for len(l.Marks()) < 3 {
		writeLog(t, l, "--- a section\n")
	}
	awaitMarks := func(when string) {
		for _, n := range c.runningNodes() {
			testenv.WaitUntil(t, "every node sends the times "+when, func() bool { return slices.Equal(n.readMarks(t, id, true), l.Marks()) })
		}
	}
	awaitMarks("of a growing log")
	testenv.WaitUntil(t, "the next leader has every byte", func() bool { return c.node("n2").statLog(keyFor(id)).Size == l.Size() })
	c.kill(first)
	c.makeLeader("n2")
	awaitMarks("of a silent build after a failover")
	endLog(t, l)
	c.awaitCompleteLog(id)
	awaitMarks("of a complete log")
	if marks := c.node("n2").readMarks(t, id, false); marks != nil {
		t.Errorf("a reader that did not ask gets %v", marks)
	}
}
