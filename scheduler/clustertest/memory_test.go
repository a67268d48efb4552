//go:build linux

package clustertest

import (
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// A pool of an early release ignores memory until reserve_memory is turned on. Reservations survive a
// change of leader.
func TestMemoryInAnOldPoolAndAcrossAFailover(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	c := Start(t, Options{})
	builds := NewBuilds()
	builds.Resources = &pb.WorkerResources{MemoryBytes: 16 << 30}
	c.StartWorker(c.newOldPool("old"), "old", "w", 8, builds)
	admin, ci := c.Client(c.Admin).Admin(), c.Client(c.NewClient("ci"))
	submit := func(gate string, memory int64) uint64 {
		spec := Job("hold", gate)
		spec.Limits = &pb.Limits{MemoryBytes: memory}
		reply, err := ci.Submit(c.Context(), &pb.SubmitRequest{Pool: "old", Spec: spec})
		c.must(err)
		return reply.Job
	}
	awaitStart := func(id uint64, wantSlots uint32, wantReserved bool) {
		t.Helper()
		var a *pb.Attempt
		c.Wait("the job's start", func() bool {
			j, err := ci.Jobs().GetJob(c.Context(), &pb.GetJobRequest{Id: id})
			if err != nil || len(j.Attempts) == 0 {
				return false
			}
			a = j.Attempts[0]
			return builds.Started()[a.Lease] > 0
		})
		if isReserved := builds.WasMemoryReserved(a.Lease); a.Reservation.GetSlots() != wantSlots || isReserved != wantReserved {
			t.Errorf("job %d has the reservation %v (in full: %v), want %d slots (%v)", id, a.Reservation, isReserved, wantSlots, wantReserved)
		}
	}
	awaitStart(submit("first", 6<<30), 0, false)
	c.Wait("the update", func() bool { // an election may come in between
		_, err := admin.UpdatePool(c.Context(), &pb.UpdatePoolRequest{Name: "old", ToDefault: []string{"reserve_memory"}})
		return err == nil
	})
	awaitStart(submit("second", 12<<30), 6, true)
	builds.Release("first")
	waiting := submit("third", 6<<30)

	c.Leader().Stop()
	c.Wait("the new leader to know why the job waits", func() bool {
		r, err := ci.Jobs().Explain(c.Context(), &pb.ExplainRequest{Id: waiting})
		return err == nil && slices.ContainsFunc(r.Details, func(line string) bool { return strings.Contains(line, "takes 3 of 8 slots") })
	})
	builds.Release("second")
	awaitStart(waiting, 3, true)
	builds.Release("third")
	awaitStart(submit("third", 500<<30), 8, false)
}
