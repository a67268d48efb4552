//go:build linux

package gateway_test

import (
	"context"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/ocluster/capnp"
	"github.com/weirbuild/weir/cli/internal/ocluster/gateway"
	"github.com/weirbuild/weir/cli/internal/ocluster/schema"
	"github.com/weirbuild/weir/cli/internal/ocluster/vat"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/pb"
)

// createOClusterPool makes the pool "old", and returns the object id for its workers.
func (w *fixture) createOClusterPool() string {
	w.t.Helper()
	card, err := w.cluster.NewPool("old", &pb.PoolConfig{BackoffMs: 1, LeaseTtlMs: leaseMs}).With(capability.ParamKind, "worker")
	w.must(err)
	card, err = card.With(capability.ParamPool, "old")
	w.must(err)
	return gateway.ObjectID(card)
}

func (w *fixture) getJob(id uint64) *pb.Job {
	w.t.Helper()
	j, err := w.cluster.Client(w.cluster.Admin).Jobs().GetJob(w.t.Context(), &pb.GetJobRequest{Id: id})
	w.must(err)
	return j
}

// silentJob is a running job without output. Its channel is closed when its log is requested.
type silentJob struct {
	hangingJob
	begun chan struct{}
}

func (j *silentJob) Call(c *vat.Call) vat.Work {
	if c.Method == schema.JobLog {
		close(j.begun)
	}
	return j.hangingJob.Call(&vat.Call{Method: schema.JobResult})
}

func TestFailLostBuilds(t *testing.T) {
	w := startFixture(t, 1)
	w.failLost = true
	w.restartGateway()
	id, c := w.createOClusterPool(), w.dialSubmitter()

	s := c.submit("old", obuilderJob("with output"))
	o := w.startOClusterWorker(id, "o1")
	o.pop(&hangingJob{})
	if text, _ := s.log(0); text != "started\n" {
		t.Errorf("log %q", text)
	}
	o.hangUp()
	if out := s.output(); !strings.Contains(out, "the build on worker o1 was interrupted") {
		t.Errorf("result %q", out)
	}
	if log := s.wholeLog(); log != "started\n" {
		t.Errorf("log %q", log)
	}
	if j := w.getJob(1); j.Outcome.GetKind() != pb.OutcomeKind_OUTCOME_CANCELLED {
		t.Errorf("the cluster goes on with %v", j)
	}

	s = c.submit("old", obuilderJob("without output"))
	o = w.startOClusterWorker(id, "o2")
	silent := &silentJob{begun: make(chan struct{})}
	o.pop(silent)
	testenv.Receive(t, silent.begun)
	o.hangUp()
	w.startOClusterWorker(id, "o3").pop(&oclusterJob{log: "again\n", output: "built"})
	if log, out := s.wholeLog(), s.output(); log != "again\n" || out != "built" {
		t.Errorf("log %q, result %q", log, out)
	}
}

// A weir worker writes to the log while it fetches and pulls, and may then pass the job on.
func TestFailLostBuildsSparesBuildThatHasNotStarted(t *testing.T) {
	w := startFixture(t, 1)
	w.failLost = true
	w.restartGateway()
	c := w.dialSubmitter()
	for verb, want := range map[string]string{"unprepared": "Job succeeded\n", "interrupted": "the server is unavailable\n"} {
		s := c.submit("p", obuilderJob(verb+" "+verb))
		s.log(0)
		close(w.gate(verb))
		log, out := s.wholeLog(), s.output()
		if hasSucceeded := out == verb; !strings.HasSuffix(log, want) || hasSucceeded != (verb == "unprepared") {
			t.Errorf("%s: log %q, result %q", verb, log, out)
		}
	}
}

// An OCluster worker counts some jobs as three slots, and then requests no more jobs although it
// seems to have free slots.
func TestOClusterWorkerGetsOnlyRequestedJobs(t *testing.T) {
	w := startFixture(t, 1)
	w.oldSlots = 3
	o, c := w.startOClusterWorker(w.createOClusterPool(), "o1"), w.dialSubmitter()
	for _, spec := range []string{"a", "b", "c"} {
		_, err := c.submit("old", obuilderJob(spec)).ticket.Wait(t.Context())
		w.must(err)
	}
	for taken := range uint64(3) {
		for id := taken + 1; id <= 3; id++ {
			if j := w.getJob(id); len(j.Attempts) > 0 {
				t.Fatalf("the worker has asked for %d jobs, and has %v", taken, j)
			}
		}
		o.pop(&hangingJob{})
	}
}

func TestOClusterWorkerGetsDockerOptions(t *testing.T) {
	w := startFixture(t, 1)
	o := w.startOClusterWorker(w.createOClusterPool(), "o1")
	w.dialSubmitter().submit("old", func(b capnp.Builder) {
		docker := b.Struct(0, 1, 5)
		docker.SetText(0, "FROM x")
		docker.SetTexts(4, []string{"my-arg=1", "WORKERS_TOKEN", "--ulimit stack=1:1", "my-arg=2"})
		docker.SetBit(17, true)
		b.SetText(2, "git@example.org:app.git")
		b.SetTexts(3, []string{strings.Repeat("A1", 20)})
	})
	job := o.pop(&oclusterJob{})
	docker := job.Pointer(0).Struct()
	if args := strings.Join(docker.Pointer(4).Texts(), "|"); args != "--ulimit stack=1:1|my-arg=2" || !docker.Bit(17) {
		t.Errorf("build arguments %q, BuildKit %v", args, docker.Bit(17))
	}
	if commits := job.Pointer(3).Texts(); commits[0] != strings.Repeat("a1", 20) {
		t.Errorf("commits %q", commits)
	}
}

func TestEqualJobsOfTwoGatewaysAreTwoJobs(t *testing.T) {
	w := startFixture(t, 2)
	first := w.dialSubmitter().submit("p", obuilderJob("wait gate"))
	first.log(0)
	w.startGateway(w.listen()) // even with the same host name and --listen
	second := w.dialSubmitter().submit("p", obuilderJob("wait gate"))
	second.log(0)
	w.must(second.ticket.Ref(0).Call(t.Context(), schema.Ticket, schema.TicketCancel, vat.Payload{}, nil))
	if out := second.output(); !strings.Contains(out, "cancelled") {
		t.Errorf("the second: %q", out)
	}
	close(w.gate("gate"))
	if out := first.output(); out != "gate" {
		t.Errorf("the first: %q", out)
	}
}

func TestStoppingGatewayNamesItself(t *testing.T) {
	w := startFixture(t, 1)
	s := w.dialSubmitter().submit("p", obuilderJob("wait gate"))
	s.log(0)
	w.stop()
	testenv.Receive(t, s.c.conn.Context().Done())
	if why := context.Cause(s.c.conn.Context()).Error(); !strings.Contains(why, "the weir gateway is stopping") {
		t.Errorf("the connection ended with %q", why)
	}
}
