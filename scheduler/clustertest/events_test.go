//go:build linux

package clustertest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// recording collects the events that a reader receives.
type recording struct {
	cluster *Cluster
	cancel  context.CancelFunc
	done    sync.WaitGroup

	mu     sync.Mutex
	at     uint64 // all events before this index have arrived
	events []*pb.Event
}

// recordEvents follows events from where req says.
func (c *Cluster) recordEvents(with capability.Capability, req *pb.WatchEventsRequest, nodes ...*Node) *recording {
	ctx, cancel := context.WithCancel(c.t.Context())
	r := &recording{cluster: c, cancel: cancel}
	cl := c.Client(with, nodes...).RetryFor(Timeout)
	r.done.Go(func() {
		err := cl.Events(ctx, req, func(batch *pb.Events) error {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.events, r.at = append(r.events, batch.Events...), batch.From
			return nil
		})
		if !errors.Is(err, context.Canceled) {
			c.t.Errorf("the stream of events ended: %v", err)
		}
	})
	return r
}

// eventsBefore waits for all events before an index, ends the recording and returns them.
func (r *recording) eventsBefore(index uint64) []*pb.Event {
	r.cluster.Wait(fmt.Sprintf("the events before %d", index), func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		return r.at >= index
	})
	r.cancel()
	r.done.Wait()
	return slices.DeleteFunc(r.events, func(e *pb.Event) bool { return e.Index >= index })
}

// countEvents is how many events of a kind have come so far.
func (r *recording) countEvents(kind string) (n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range r.events {
		if e.Kind == kind {
			n++
		}
	}
	return n
}

func eventPosition(e *pb.Event) string {
	return fmt.Sprintf("%d/%d %s job=%d worker=%s %s", e.Index, e.Position, e.Kind, e.Job, e.Worker, e.Outcome)
}

// An event reader moves between nodes while leaders die, and receives every event once, in the order that
// all nodes share.
func TestEventsSurviveFailover(t *testing.T) {
	t.Parallel()
	c := Start(t, Options{})
	recorded := c.recordEvents(c.Admin, &pb.WatchEventsRequest{From: 1})
	jobs := testenv.Shrink(t, 200, 40)
	ledger := runWorkload(t, c, jobs, func() {
		for range 2 {
			leader, changes := c.Leader(), recorded.countEvents("leader-changed")
			leader.Crash()
			// A leader that dies before its election is reported is never reported.
			c.Wait("the new leader to be told of", func() bool { return recorded.countEvents("leader-changed") > changes })
			leader.Start()
		}
	})
	end := c.Leader().Server.Store().End().Index
	heard := recorded.eventsBefore(end)
	ended := map[uint64]int{}
	kinds := map[string]int{}
	for i, e := range heard {
		kinds[e.Kind]++
		if e.Kind == "job-ended" {
			ended[e.Job]++
		}
		if i > 0 && (e.Index < heard[i-1].Index || (e.Index == heard[i-1].Index && e.Position <= heard[i-1].Position)) {
			t.Fatalf("%s came after %s", eventPosition(e), eventPosition(heard[i-1]))
		}
	}
	for _, id := range ledger.Jobs() {
		if ended[id] != 1 {
			t.Errorf("job %d ended %d times in the events", id, ended[id])
		}
	}
	if kinds["leader-changed"] < 2 || kinds["worker-connected"] == 0 || kinds["job-started"] < jobs {
		t.Errorf("of each kind: %v", kinds)
	}
	for _, n := range c.Nodes {
		own := c.recordEvents(c.Admin, &pb.WatchEventsRequest{From: 1}, n).eventsBefore(end)
		if !slices.EqualFunc(own, heard, func(a, b *pb.Event) bool { return eventPosition(a) == eventPosition(b) }) {
			t.Errorf("node %s tells of %d events, and %d were heard", n.Name, len(own), len(heard))
		}
	}

	// Resuming in the middle gives the rest, and nothing twice.
	middle := heard[len(heard)/2]
	rest := c.recordEvents(c.Admin, &pb.WatchEventsRequest{From: middle.Index, Skip: middle.Position + 1}, c.Followers()[0]).eventsBefore(end)
	if want := heard[len(heard)/2+1:]; len(rest) != len(want) || eventPosition(rest[0]) != eventPosition(want[0]) {
		t.Errorf("resumed at %s: %d events, want %d", eventPosition(middle), len(rest), len(want))
	}
	cl := c.Client(c.Admin, c.Leader())
	err := cl.Events(c.Context(), &pb.WatchEventsRequest{From: end + 100_000}, func(*pb.Events) error { return nil })
	if client.Reason(err) != reason.Invalid {
		t.Errorf("from the future: %v", err)
	}
}

// A restarted node has only the events since its snapshot. A reader that resumes at an earlier
// index gets the events from the other nodes.
func TestEventsThatANodeHasForgotten(t *testing.T) {
	c := Start(t, Options{})
	c.NewPool("p", nil)
	forgetful := c.Followers()[0]
	end := c.Leader().Server.Store().End().Index
	c.Wait("the follower to have all", func() bool { return forgetful.Server.Store().End().Index >= end })
	c.must(forgetful.Server.Store().Node().SnapshotNow(c.Context()))
	forgetful.Stop()
	forgetful.Start()
	c.Wait("the follower to be back", func() bool { return forgetful.Server.Store().Node().Status().Ready })

	err := c.Client(c.Admin, forgetful).Events(c.Context(), &pb.WatchEventsRequest{From: 1}, func(*pb.Events) error { return nil })
	if client.Reason(err) != reason.Expired {
		t.Fatalf("the node alone says %v", err)
	}
	others := slices.DeleteFunc(slices.Clone(c.Nodes), func(n *Node) bool { return n == forgetful })
	made := c.recordEvents(c.Admin, &pb.WatchEventsRequest{From: 1}, append([]*Node{forgetful}, others...)...).eventsBefore(end)
	if !slices.ContainsFunc(made, func(e *pb.Event) bool { return e.Kind == "pool-changed" && e.Pool == "p" }) {
		t.Errorf("heard of %d events, and not of the pool", len(made))
	}
}

// A more limited capability sees fewer events.
func TestEventsForOthers(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	c := Start(t, Options{Nodes: 1})
	c.NewPool("linux", nil)
	c.NewPool("other", nil)
	mine, yours := c.NewClient("mine"), c.NewClient("yours")
	own := c.recordEvents(mine, &pb.WatchEventsRequest{From: 1})
	all := c.recordEvents(c.Admin, &pb.WatchEventsRequest{From: 1, Pool: "linux", Kinds: []string{"job-queued"}})
	for with, pool := range map[*capability.Capability]string{&mine: "linux", &yours: "other"} {
		if _, err := c.Client(*with).Submit(c.Context(), &pb.SubmitRequest{Pool: pool, Spec: Job("true")}); err != nil {
			t.Fatal(err)
		}
	}
	end := c.Leader().Server.Store().End().Index
	jobs := 0
	for _, e := range own.eventsBefore(end) {
		if e.Kind == "job-queued" {
			jobs++
		}
		if e.Client == "yours" || e.Worker != "" || strings.HasPrefix(e.Kind, "capability") {
			t.Errorf("client mine heard of %s", eventPosition(e))
		}
	}
	if jobs != 1 {
		t.Errorf("client mine heard of %d of its jobs", jobs)
	}
	for _, e := range all.eventsBefore(end) {
		if e.Kind != "job-queued" || e.Pool != "linux" {
			t.Errorf("not asked for: %s", eventPosition(e))
		}
	}
	err := c.Client(c.Admin).Events(c.Context(), &pb.WatchEventsRequest{Kinds: []string{"nonsense"}}, func(*pb.Events) error { return nil })
	if client.Reason(err) != reason.Invalid || !strings.Contains(err.Error(), "job-started") {
		t.Errorf("an unknown kind: %v", err)
	}
}
