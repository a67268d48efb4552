package health

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/proto/pb"
)

// idleCluster has the worker w1, which runs no jobs, and another one that is not drained.
type idleCluster struct {
	pb.AdminServiceClient
	begun      time.Time
	isLost     bool
	deliveries func(elapsed time.Duration) *pb.WorkerDeliveries
}

func (c idleCluster) Admin() pb.AdminServiceClient { return c }
func (c idleCluster) Jobs() pb.JobServiceClient    { return nil }

func (c idleCluster) ListWorkers(_ context.Context, req *pb.ListWorkersRequest, _ ...grpc.CallOption) (*pb.ListWorkersReply, error) {
	drained := &pb.Worker{Name: "w1", Connected: !c.isLost}
	if req.WithDeliveries {
		drained.Deliveries = c.deliveries(time.Since(c.begun))
	}
	return &pb.ListWorkersReply{Workers: []*pb.Worker{drained, {Name: "w2", Running: 1}}}, nil
}

func TestDrainWaitsForDeliveries(t *testing.T) {
	// until returns what a worker owes before a time, and nothing afterwards.
	until := func(end time.Duration, owed func(time.Duration) *pb.WorkerDeliveries) func(time.Duration) *pb.WorkerDeliveries {
		return func(elapsed time.Duration) *pb.WorkerDeliveries {
			if elapsed >= end {
				return &pb.WorkerDeliveries{}
			}
			return owed(elapsed)
		}
	}
	stuckArtifacts := func(time.Duration) *pb.WorkerDeliveries { return &pb.WorkerDeliveries{Artifacts: 1, Logs: 1} }
	for name, test := range map[string]struct {
		deliveries func(time.Duration) *pb.WorkerDeliveries
		timeout    time.Duration
		isLost     bool

		took          time.Duration
		says, failure string
	}{
		"older nodes": {deliveries: func(time.Duration) *pb.WorkerDeliveries { return nil }, says: "no jobs are running on w1"},
		"artifacts":   {deliveries: until(time.Hour, stuckArtifacts), took: time.Hour, says: "waiting for the artifacts of 1 job from w1"},
		"artifacts of a lost worker": {
			deliveries: until(time.Minute, stuckArtifacts), isLost: true,
			took: time.Minute, says: "warning: worker w1 is out of contact, so the artifacts of 1 job may be lost",
		},
		"slow log": {
			deliveries: until(time.Hour, func(elapsed time.Duration) *pb.WorkerDeliveries {
				return &pb.WorkerDeliveries{Logs: 1, StoredLogBytes: int64(elapsed / (29 * time.Second))}
			}),
			took: time.Hour, says: "waiting for the rest of 1 log from w1",
		},
		"log that stops": {
			deliveries: func(elapsed time.Duration) *pb.WorkerDeliveries {
				return &pb.WorkerDeliveries{Logs: 2, StoredLogBytes: int64(min(elapsed, time.Minute))}
			},
			took: time.Minute + logSilenceTimeout, says: "warning: the cluster lacks the rest of 2 logs from worker w1",
		},
		"timeout": {deliveries: stuckArtifacts, timeout: time.Minute, took: time.Minute, failure: "still lacks the artifacts of 1 job from w1 after 1m0s"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var out strings.Builder
				cluster := idleCluster{begun: time.Now(), deliveries: test.deliveries, isLost: test.isLost}
				drain := &DrainReporter{Env: &cmdenv.Env{Stderr: &out, Now: time.Now}, Cluster: cluster, Pool: "p"}
				err := drain.AwaitIdle(t.Context(), []string{"w1"}, test.timeout)
				if (err != nil) != (test.failure != "") || (err != nil && !strings.Contains(err.Error(), test.failure)) {
					t.Errorf("got the error %v, want %q", err, test.failure)
				}
				if took := time.Since(cluster.begun); took != test.took {
					t.Errorf("the drain took %v, want %v", took, test.took)
				}
				if !strings.Contains(out.String(), test.says) || strings.Count(out.String(), "warning") != strings.Count(test.says, "warning") {
					t.Errorf("the drain says:\n%s", &out)
				}
			})
		})
	}
}
