package leader

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/state"
	"github.com/weirbuild/weir/scheduler/internal/state/statetest"
)

// testTimeout limits waits for things that should happen promptly.
const testTimeout = 30 * time.Second

// On a busy machine, even a worker that sends constantly may seem silent for a second.
var (
	// noExpiry is a configuration in which no lease expires during a test.
	noExpiry = Config{LeaseTTL: time.Hour, Election: 20 * time.Millisecond, ReconnectMax: 100 * time.Millisecond}
	// shortTTL makes leases expire quickly: the TTL is 1 s, with a heartbeat every 200 ms.
	shortTTL = Config{LeaseTTL: time.Second, Election: 20 * time.Millisecond, ReconnectMax: 100 * time.Millisecond}
	// mediumTTL is for tests that inspect the time between falling silent and expiring.
	mediumTTL = Config{LeaseTTL: 4 * time.Second, Election: 20 * time.Millisecond, ReconnectMax: 100 * time.Millisecond}
)

// cluster is a leader on a real node, with fake workers that the test drives.
type cluster struct {
	t      testing.TB
	store  *state.Store
	leader *Leader

	leave context.CancelFunc // ends the leadership
	over  chan error
}

func newCluster(t testing.TB, cfg Config) *cluster {
	c := &cluster{t: t, store: statetest.Start(t, nil)}
	c.leader = New(cfg, c.store, hclog.NewNullLogger(), nil)
	c.becomeLeader()
	t.Cleanup(c.stepDown)
	c.makePool()
	return c
}

func (c *cluster) makePool() {
	c.mustPropose(&pb.Command{Op: &pb.Command_AddClient{AddClient: &pb.AddClient{Name: "ci", Rate: 1}}})
	c.mustPropose(&pb.Command{Op: &pb.Command_CreatePool{CreatePool: &pb.CreatePool{Name: "p", Config: &pb.PoolConfig{BackoffMs: 1}}}})
}

// becomeLeader begins a term; the leader remembers nothing of earlier ones.
func (c *cluster) becomeLeader() {
	leadership, cancel := context.WithCancel(context.Background())
	c.leave, c.over = cancel, make(chan error, 1)
	go func() { c.over <- c.leader.Run(leadership) }()
	c.eventually("the term begins", func() bool {
		t, err := c.leader.currentTerm()
		if err != nil {
			return false
		}
		select {
		case <-t.ready:
			return true
		default:
			return false
		}
	})
}

func (c *cluster) stepDown() {
	c.leave()
	if err := testenv.Receive(c.t, c.over); err != nil {
		c.t.Errorf("the term ended: %v", err)
	}
	c.over <- nil
}

func (c *cluster) term() *term {
	t, err := c.leader.currentTerm()
	testenv.Must(c.t, err)
	return t
}

// mustPropose commits a command and returns its result.
func (c *cluster) mustPropose(cmd *pb.Command) fsm.Result {
	c.t.Helper()
	r, err := c.store.Propose(c.t.Context(), cmd)
	testenv.Must(c.t, err)
	return r
}

func submit(spec *pb.JobSpec, grantTo string) *pb.Command {
	data, err := proto.Marshal(spec)
	if err != nil {
		panic(err)
	}
	sum := sha256.Sum256(data)
	return &pb.Command{Op: &pb.Command_SubmitJob{SubmitJob: &pb.SubmitJob{
		Client: "ci", Pool: "p", Spec: data, SpecSha256: sum[:], CacheHint: spec.CacheHint, Urgent: spec.Urgent,
		Slots: spec.Slots, Labels: spec.Labels, GrantTo: grantTo,
	}}}
}

// submit submits a job without granting it to a worker in the same command.
func (c *cluster) submit(spec *pb.JobSpec) fsm.JobID {
	c.t.Helper()
	return c.mustPropose(submit(spec, "")).Job
}

func (c *cluster) job(id fsm.JobID) (j *fsm.Job) {
	c.t.Helper()
	var err error
	c.store.View(func(s *fsm.State) { j, err = s.Job(id) })
	testenv.Must(c.t, err)
	return j
}

func (c *cluster) eventually(what string, cond func() bool) {
	c.t.Helper()
	testenv.WaitUntil(c.t, what, cond)
}

func (c *cluster) awaitState(id fsm.JobID, want pb.JobState) {
	c.t.Helper()
	c.eventually(fmt.Sprintf("job %d becomes %s", id, fsm.StateName(want)), func() bool { return c.job(id).State == want })
}

func (c *cluster) awaitFinished(id fsm.JobID, want pb.OutcomeKind) {
	c.t.Helper()
	c.awaitState(id, pb.JobState_JOB_STATE_SETTLED)
	if got := c.job(id).Outcome; got.GetKind() != want {
		c.t.Errorf("job %d ended as %v, want %v", id, got, want)
	}
}

// awaitLoopRound waits until the loop has processed all earlier events.
func (c *cluster) awaitLoopRound() {
	c.t.Helper()
	testenv.Must(c.t, c.leader.AwaitPlanner(c.t.Context()))
}

// explain asks the leader about a job as the API does.
func (c *cluster) explain(id fsm.JobID) (ahead int, why string, details []string, err error) {
	c.t.Helper()
	c.awaitLoopRound()
	r, err := c.leader.Explain(id)
	return int(r.GetAhead()), r.GetWhy(), r.GetDetails(), err
}

func isRefusal(err error, kind fsm.Kind) bool {
	r, ok := errors.AsType[*fsm.Refusal](err)
	return ok && r.Kind == kind
}

// advanceTime applies a command with a later time.
func (c *cluster) advanceTime(by time.Duration) {
	c.t.Helper()
	tick := &pb.Command{IssuedAtMs: c.store.Now() + by.Milliseconds(), Op: &pb.Command_Tick{Tick: &pb.Tick{}}}
	data, err := proto.Marshal(tick)
	testenv.Must(c.t, err)
	if _, err := c.store.Node().Propose(c.t.Context(), data); err != nil {
		c.t.Fatal(err)
	}
}
