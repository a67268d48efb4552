//go:build linux

package gateway_test

import (
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/ocluster/capnp"
	"github.com/weirbuild/weir/cli/internal/ocluster/oclustertest"
	"github.com/weirbuild/weir/cli/internal/ocluster/schema"
	"github.com/weirbuild/weir/cli/internal/ocluster/vat"
	"github.com/weirbuild/weir/internal/protocol/gatewayjob"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// startSecondGateway starts a gateway that shares only the key. Later connections go to it.
func (w *fixture) startSecondGateway() {
	w.instance, w.state, w.proxy = "second", w.t.TempDir(), ""
	w.startGateway(w.listen())
}

// restartBehindLink makes the gateway reach the nodes through a link.
func (w *fixture) restartBehindLink() *oclustertest.Link {
	link := oclustertest.StartLink(w.t, "")
	w.proxy = "http://" + link.Address
	w.restartGateway()
	return link
}

func (c *oclusterClient) enqueue(pool string, d jobEncoder) *submittedJob {
	c.t.Helper()
	s := c.submit(pool, d)
	_, err := s.ticket.Wait(c.t.Context())
	testenv.Must(c.t, err)
	return s
}

func (w *fixture) waitUntilWithheld(id uint64) {
	w.t.Helper()
	cl := w.cluster.Client(w.card)
	w.cluster.Wait("a job that waits for its gateway", func() bool {
		why, err := cl.Jobs().Explain(w.t.Context(), &pb.ExplainRequest{Id: id})
		return err == nil && strings.Contains(why.String(), "its gateway to come back")
	})
}

func TestTakeoverRunsWaitingJobOnceAndAbandonedJobsNever(t *testing.T) {
	t.Parallel()
	w := startFixture(t, 1)
	link := w.restartBehindLink()
	id, c := w.createOClusterPool(), w.dialSubmitter()
	running := c.enqueue("old", obuilderJob("running"))
	w.startOClusterWorker(id, "o1").pop(&hangingJob{})
	running.log(0)
	c.enqueue("old", obuilderJob("abandoned"))
	c.enqueue("old", obuilderJob("waiting"))
	link.Silence()
	w.waitUntilWithheld(3)

	w.startSecondGateway()
	again := w.dialSubmitter().enqueue("old", obuilderJob("waiting"))
	got := w.startOClusterWorker(id, "o1").pop(&oclusterJob{log: "log\n", output: "built"})
	if spec := got.Pointer(0).Struct().Pointer(0).Text(); spec != "waiting" {
		t.Fatalf("the worker got %q", spec)
	}
	if out, j := again.output(), w.getJob(3); out != "built" || j.Outcome.GetOutput() != "built" {
		t.Errorf("result %q, and the earlier job is %v", out, j)
	}
	w.waitUntilWithheld(1)
}

// A silent gateway may still have its client. If another gateway adopts the job, each client gets its own result.
func TestTakeoverOfSilentGatewaysJobHarmsNeitherClient(t *testing.T) {
	t.Parallel()
	w := startFixture(t, 1)
	link := w.restartBehindLink()
	c := w.dialSubmitter()
	c.submit("p", obuilderJob("wait slot")).log(0)
	firstA, firstB := c.enqueue("p", obuilderJob("ok a")), c.enqueue("p", obuilderJob("ok b"))
	link.Silence()
	w.waitUntilWithheld(3)
	cancelled := firstB.ticket.Ref(0).Ask(schema.Ticket, schema.TicketCancel, vat.Payload{})

	w.startSecondGateway()
	c = w.dialSubmitter()
	secondA, secondB := c.enqueue("p", obuilderJob("ok a")), c.enqueue("p", obuilderJob("ok b"))
	w.must(secondA.ticket.Ref(0).Call(t.Context(), schema.Ticket, schema.TicketCancel, vat.Payload{}, nil))
	link.Mend()
	_, err := cancelled.Wait(t.Context())
	w.must(err)
	close(w.gate("slot"))
	for s, want := range map[*submittedJob]string{firstA: "a", secondB: "b", firstB: "error: cancelled", secondA: "error: cancelled"} {
		if out := s.output(); !strings.HasPrefix(out, want) {
			t.Errorf("result %q, want %q", out, want)
		}
	}
	if len(w.tasks) != 3 {
		t.Errorf("%d builds ran", len(w.tasks))
	}
}

func TestWaitingJobIsSubmittedAgainOnlyIfItWasCancelledForAbsence(t *testing.T) {
	t.Parallel()
	w := startFixture(t, 1)
	c := w.dialSubmitter()
	c.submit("p", obuilderJob("wait slot")).log(0)
	absent, unwanted := c.enqueue("p", obuilderJob("ok a")), c.enqueue("p", obuilderJob("ok b"))
	for id, why := range map[uint64]string{2: gatewayjob.AbandonedReason, 3: "by the operator"} {
		_, err := w.cluster.Client(w.cluster.Admin).Jobs().Cancel(t.Context(), &pb.CancelRequest{Id: id, Reason: why})
		w.must(err)
	}
	close(w.gate("slot"))
	if a, b := absent.output(), unwanted.output(); a != "a" || !strings.Contains(b, "by the operator") {
		t.Errorf("results %q and %q", a, b)
	}
}

func TestNewLeaderWaitsForGatewayForTheLeaseTime(t *testing.T) {
	t.Parallel()
	w := startFixture(t, 1)
	w.dialSubmitter().submit("p", obuilderJob("wait 1")).log(0)
	w.stop()
	ordinary, err := w.cluster.Client(w.card).Submit(t.Context(), &pb.SubmitRequest{Pool: "p", Spec: &pb.JobSpec{
		CancelOnDisconnect: true, Kind: &pb.JobSpec_Obuilder{Obuilder: &pb.ObuilderJob{Spec: "ok"}},
	}})
	w.must(err)
	node := w.cluster.Leader()
	node.Stop()
	node.Start()
	w.cluster.Leader()
	tick := time.Tick(time.Second)
	passTimeUntilFinished := func(id uint64, step time.Duration) {
		w.cluster.Wait("the job's cancellation", func() bool {
			node.PassTime(step)
			<-tick
			return w.getJob(id).Outcome != nil
		})
	}
	passTimeUntilFinished(ordinary.Job, 10*time.Second)
	if j := w.getJob(1); j.CancelRequested || j.Outcome != nil {
		t.Fatalf("the gateway's job has ended with the ordinary one: %v", j)
	}
	passTimeUntilFinished(1, time.Minute)
}

func TestJobWithOtherSecretIsNotResumed(t *testing.T) {
	t.Parallel()
	w := startFixture(t, 2)
	for _, value := range []string{"old", "new"} {
		w.dialSubmitter().enqueue("p", func(b capnp.Builder) {
			obuilderJob("wait 1")(b)
			secret := b.Structs(4, 1, 0, 2)[0]
			secret.SetText(0, "token")
			secret.SetText(1, value)
		})
		if got := testenv.Receive(t, w.tasks).Secrets["token"]; string(got) != value {
			t.Errorf("the secret is %q, want %q", got, value)
		}
		w.restartGateway()
	}
}

func TestWorkerReplacesOnlyASilentConnection(t *testing.T) {
	t.Parallel()
	for _, at := range []string{"the same gateway", "another gateway"} {
		t.Run(at, func(t *testing.T) {
			t.Parallel()
			w := startFixture(t, 1)
			id, c, direct := w.createOClusterPool(), w.dialSubmitter(), w.address
			link := oclustertest.StartLink(t, direct)
			w.address = link.Address
			s := c.submit("old", obuilderJob("x"))
			w.startOClusterWorker(id, "o1").pop(&hangingJob{})
			s.log(0)
			w.address = direct
			if at == "another gateway" {
				w.startSecondGateway()
			} else if _, err := w.register(id, "o1"); err == nil || !strings.Contains(err.Error(), "already connected") {
				t.Fatalf("a second worker with the name: %v", err)
			}
			link.Silence()
			w.startOClusterWorker(id, "o1").pop(&oclusterJob{log: "again\n", output: "built"})
			if out, log := s.output(), s.wholeLog(); out != "built" || strings.Contains(log, "shut down") {
				t.Errorf("result %q, log %q", out, log)
			}
		})
	}
}

func TestJobOfRemovedClientStartsWithoutRenewals(t *testing.T) {
	t.Parallel()
	w := startFixture(t, 1)
	id := w.createOClusterPool()
	s := w.dialSubmitter().submit("old", obuilderJob("x"))
	first := w.startOClusterWorker(id, "o1")
	first.pop(&hangingJob{})
	s.log(0)
	_, err := w.cluster.Client(w.cluster.Admin).Admin().RemoveClient(t.Context(), &pb.RemoveClientRequest{Name: "ci"})
	w.must(err)
	s.output()
	first.hangUp()
	w.startOClusterWorker(id, "o2").pop(&oclusterJob{output: "built"})
	w.cluster.Wait("the result", func() bool { return w.getJob(1).Outcome.GetOutput() == "built" })
}
