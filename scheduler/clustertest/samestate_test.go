//go:build linux

package clustertest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler"
)

// A node whose state has diverged notices that, and neither serves nor leads, even after a restart. After a
// reset, its state matches the others'.
func TestANodeThatDiffersDoesNotServe(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	c := Start(t, Options{HashEvery: 50 * time.Millisecond})
	odd := c.Followers()[0]
	odd.Stop()
	odd.Opened = func(s *scheduler.Server) {
		s.Store().View(func(st *fsm.State) { st.Apply(&pb.Command{Op: &pb.Command_BumpEpoch{BumpEpoch: &pb.BumpEpoch{}}}) })
	}
	odd.Start()
	pools := 0
	c.Wait(odd.Name+" to notice", func() bool {
		pools++
		c.NewPool(fmt.Sprint("p", pools), nil) // only commands advance the time in the state
		return odd.Server.Store().Node().Unfit() != ""
	})
	odd.Opened = nil
	odd.Stop()
	odd.Start()
	c.Wait(odd.Name+" to say so again", func() bool {
		st := odd.Server.Store().Node().Status()
		return !st.Ready && strings.Contains(st.Why, "weir server reset")
	})
	c.Wait(odd.Name+" to be elected, and to hand over", func() bool {
		_, err := c.Client(c.Admin, c.Leader()).Members().TransferLeadership(c.Context(), &pb.TransferLeadershipRequest{To: odd.Name})
		return err == nil && !odd.Leads()
	})

	odd.Stop()
	if _, err := scheduler.Reset(odd.serverConfig(), time.Now()); err != nil {
		t.Fatal(err)
	}
	odd.Start()
	c.awaitReady(odd)
	c.CheckStates()
}
