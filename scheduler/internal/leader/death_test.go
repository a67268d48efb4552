package leader

import (
	"testing"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// listDead returns the names of the workers that the leader reports as dead.
func (c *cluster) listDead() (names string) {
	for _, w := range c.leader.Workers("p") {
		if w.Death != nil {
			names += w.Name
		}
	}
	return names
}

func TestDeathIsReportedOnlyWithoutAnOrderlyStop(t *testing.T) {
	t.Parallel()
	c := newCluster(t, mediumTTL)
	stopped := c.connect(workerHello("stopped", 1))
	stopped.sendToLeader(&pb.WorkerMessage{Status: &pb.WorkerStatus{Draining: true}})
	stopped.sync()
	stopped.hangUp()
	c.connect(workerHello("killed", 1)).hangUp()
	c.eventually("the death of only one worker", func() bool { return c.listDead() == "killed" })

	back := c.connect(workerHello("killed", 1))
	if dead := c.listDead(); dead != "" {
		t.Errorf("after the worker's return, %q is dead", dead)
	}

	c.submit(&pb.JobSpec{})
	back.awaitGrant()
	c.stepDown()
	back.hangUp()
	c.becomeLeader()
	c.eventually("the death of the worker that had a job", func() bool { return c.listDead() == "killed" })
}

func TestDeathNoticeEnds(t *testing.T) {
	r := newHeartbeatTracker(0)
	r.setTTL(15 * time.Second)
	m := r.getOrAdd("w", 0, 0)
	m.hasVanished = true
	for now, want := range map[time.Duration]bool{time.Second: false, time.Minute: true, 23 * time.Hour: true, 25 * time.Hour: false} {
		if got := r.hasDied(m, now); got != want {
			t.Errorf("after %v, the worker counts as dead: %v", now, got)
		}
	}
	m.pause = &fsm.Pause{}
	if r.hasDied(m, time.Minute) {
		t.Error("a paused worker counts as dead")
	}
}
