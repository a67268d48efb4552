//go:build linux

package clustertest

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// Each reader watches a job that moves up in the queue, and is then cancelled.
func TestWatchRepeatsOnlyWhatItsReaderNeeds(t *testing.T) {
	t.Parallel()
	c := Start(t, Options{Nodes: 1})
	c.NewPool("p", nil)
	ci, ctx := c.Client(c.NewClient("ci")), c.Context()
	for _, key := range []string{"first", "second"} {
		_, err := ci.Submit(ctx, submit("p", key, "ok", strings.Repeat("x", 8000)))
		c.must(err)
	}
	openStream := func(req *pb.WatchRequest) (receive func() *pb.JobEvent) {
		stream, err := ci.Jobs().Watch(ctx, req)
		c.must(err)
		return func() *pb.JobEvent {
			event, err := stream.Recv()
			c.must(err)
			return event
		}
	}
	plain, specOnce := openStream(&pb.WatchRequest{Id: 2}), openStream(&pb.WatchRequest{Id: 2, SpecOnce: true})
	stateOnly := openStream(&pb.WatchRequest{Id: 2, StateOnly: true})
	ofClient, ended := make(chan *pb.JobEvent, 100), make(chan error, 1)
	go func() {
		ended <- ci.Watch(ctx, &pb.WatchRequest{Id: 2}, func(e *pb.JobEvent) error {
			ofClient <- proto.CloneOf(e)
			proto.Reset(e.Job.Spec) // must not reach later events
			return nil
		})
	}()
	cancelJob := func(id uint64) {
		_, err := ci.Jobs().Cancel(ctx, &pb.CancelRequest{Id: id})
		c.must(err)
	}

	for step := range uint64(3) {
		if step > 0 {
			cancelJob(step)
		}
		want := plain()
		if want.Job.Spec == nil || want.SameSpec {
			t.Fatalf("step %d: an older client gets %.300v", step, want)
		}
		if got := testenv.Receive(t, ofClient); !proto.Equal(got, want) {
			t.Errorf("step %d: the Go client gives %.300v, want %.300v", step, got, want)
		}
		if got := specOnce(); got.SameSpec != (step > 0) || (got.Job.Spec == nil) != got.SameSpec || got.Ahead != want.Ahead {
			t.Errorf("step %d: with spec_once the event is %.300v", step, got)
		}
		if step == 1 { // only the job's place has changed
			continue
		}
		if got := stateOnly(); got.Job.State != want.Job.State || got.Job.Spec != nil || got.Why != "" {
			t.Errorf("step %d: with state_only the event is %.300v", step, got)
		}
	}
	c.must(testenv.Receive(t, ended))
}
