package sim

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/plan"
)

const (
	// Pool is the name of a simulation's only pool.
	Pool = "sim"
	// LeaseTTL is how long leases last after their worker has disconnected, as in the default
	// profile.
	LeaseTTL = 15 * time.Second

	originMs     = 3600 * 1000 // state time when virtual time is 0, in ms
	trimBatch    = 500
	tickInterval = 1000 // how often the planner is told the time, in ms
)

// Observer is called for each decision. A nil function is not called.
type Observer struct {
	Started func(j *fsm.Job, a *fsm.Attempt)
	Ended   func(j *fsm.Job)
}

// Takes is how long a build runs, with and without its cache. With the zero value, the build runs
// until Finish is called.
type Takes struct {
	Cached   time.Duration
	Uncached time.Duration
	// Joins makes a build wait for its cache if an earlier build on the worker is still creating
	// that cache.
	Joins bool
}

// Cluster is a cluster with one pool, on virtual time.
// It runs the real state machine and the real planner, and simulates the leader's loop and the workers. It
// has no goroutines: each call applies its commands, and then all grants that follow from them. What
// happens later, such as the end of a build, waits in an event queue until Advance reaches its time.
type Cluster struct {
	state    *fsm.State
	plan     *plan.Pool
	now      int64
	events   eventQueue
	observer Observer

	workers           []*worker // in the order of their first connection
	buildTimes        map[fsm.JobID]Takes
	cacheReadyAt      map[cacheKey]int64 // when the first build with each hint will end
	stops             []fsm.LeaseID      // builds that were told to stop
	finishedSinceTrim int                // jobs that finished since the last trim
	tickScheduled     bool               // an event that calls plan.Advance is queued
	due               int64              // time of the next queued event for a back-off
}

// New returns a cluster with an empty pool. config may be nil.
func New(config *pb.PoolConfig, observer Observer) (*Cluster, error) {
	c := &Cluster{state: fsm.New(), now: originMs, observer: observer, buildTimes: map[fsm.JobID]Takes{}, cacheReadyAt: map[cacheKey]int64{}}
	for _, first := range []*pb.Command{
		{Op: &pb.Command_SetFeatureLevel{SetFeatureLevel: &pb.SetFeatureLevel{Level: fsm.FeatureLevel}}},
		{Op: &pb.Command_CreatePool{CreatePool: &pb.CreatePool{Name: Pool, Config: config}}},
	} {
		if _, err := c.applyCommand(first); err != nil {
			return nil, err
		}
	}
	c.rebuildPlan()
	return c, nil
}

// rebuildPlan creates a new planner from the state, as a new leader does.
func (c *Cluster) rebuildPlan() {
	pool, _ := c.state.Pool(Pool)
	c.plan = plan.New(plan.PolicyOf(pool.Limits()), stateHistory{c})
	c.plan.Advance(c.now)
	c.plan.Rebuild(c.state, pool)
	c.plan.Resume()
}

// stateHistory implements plan.History with the state.
type stateHistory struct{ c *Cluster }

func (h stateHistory) Has(hint, worker string) bool { return h.c.state.HasHint(Pool, hint, worker) }

func (h stateHistory) Workers(hint string, limit int) []string {
	return plan.WorkersOf(h.c.state, Pool, hint, limit)
}

func (h stateHistory) Costs(client, hint string) plan.Costs {
	return plan.CostsOf(h.c.state, Pool, client, hint)
}

// Now returns the virtual time since the start.
func (c *Cluster) Now() time.Duration { return time.Duration(c.now-originMs) * time.Millisecond }

// Configure changes the pool. Settings that config lacks return to their defaults.
func (c *Cluster) Configure(config *pb.PoolConfig) error {
	return c.applyAndPlan(&pb.Command{Op: &pb.Command_UpdatePool{UpdatePool: &pb.UpdatePool{Name: Pool, Config: config}}})
}

// SetRate sets a client's rate. It adds the client if necessary.
func (c *Cluster) SetRate(client string, rate float64) error {
	if err := fsm.ValidateRate(rate); err != nil {
		return err
	}
	if _, known := c.state.Client(client); known {
		return c.applyAndPlan(&pb.Command{Op: &pb.Command_SetClientRate{SetClientRate: &pb.SetClientRate{Name: client, Rate: rate}}})
	}
	return c.applyAndPlan(&pb.Command{Op: &pb.Command_AddClient{AddClient: &pb.AddClient{Name: client, Rate: rate}}})
}

// Submission is a job to submit.
type Submission struct {
	Client string
	Name   string
	Hint   string
	Urgent bool
	Slots  uint32
	Labels []*pb.Label
	Takes  Takes

	Concurrency *pb.Concurrency // nil: the job has no concurrency key
	Priority    uint32
	Interactive bool      // the job is interactive, like those of weir exec
	RerunOf     fsm.JobID // the job that this job is a rerun of; 0: none
	Memory      int64     // bytes, as with --memory

	Env []*pb.EnvVar // the variables of the job's command
}

// marshalSpec returns the job's spec. The planner reads the job's memory request and variables from it.
func (s *Submission) marshalSpec() ([]byte, error) {
	if s.Memory == 0 && s.Env == nil {
		return spec, nil
	}
	own := &pb.JobSpec{Limits: s.limits()}
	if s.Env != nil {
		own.Kind = &pb.JobSpec_Command{Command: &pb.CommandJob{Env: s.Env}}
	}
	return proto.Marshal(own)
}

func (s *Submission) limits() *pb.Limits {
	if s.Memory == 0 {
		return nil
	}
	return &pb.Limits{MemoryBytes: s.Memory}
}

// All jobs that request no memory and have no variables share this spec.
var (
	spec       = []byte("sim")
	specSHA256 = sha256.Sum256(spec)
)

// Submit submits a job as the API does: the submit command also contains the grant that the planner
// suggests. An unknown client is added with a rate of 1.
func (c *Cluster) Submit(s Submission) (fsm.JobID, error) {
	if _, known := c.state.Client(s.Client); !known {
		if err := c.SetRate(s.Client, 1); err != nil {
			return 0, err
		}
	}
	marshalled, err := s.marshalSpec()
	if err != nil {
		return 0, err
	}
	needs := &pb.JobSpec{Concurrency: s.Concurrency, Limits: s.limits()}
	suggestion := c.plan.Suggest(plan.Job{
		Client: s.Client, Hint: s.Hint, Concurrency: s.Concurrency.GetKey(), AtMost: s.Concurrency.GetMost(),
		FailedOn: plan.FailedWorker(c.state, Pool, s.Client, s.RerunOf),
		Need: plan.Need{
			Slots:       max(s.Slots, 1),
			Labels:      labelsOf(s.Labels),
			Features:    jobkind.Required(needs),
			Interactive: s.Interactive,
			Request:     plan.RequestOf(needs),
		},
	})
	id := c.state.LastJob() + 1
	if s.Takes != (Takes{}) {
		c.buildTimes[id] = s.Takes
	}
	_, err = c.applyCommand(&pb.Command{Op: &pb.Command_SubmitJob{SubmitJob: &pb.SubmitJob{
		Client: s.Client, Pool: Pool, Spec: marshalled, SpecSha256: specSHA256[:],
		CacheHint: s.Hint, Urgent: s.Urgent, Slots: s.Slots, Labels: s.Labels, GrantTo: suggestion.Worker(),
		Concurrency: s.Concurrency, Priority: s.Priority, Interactive: s.Interactive, GoesFirst: s.Interactive && s.Priority == 0,
		About: fsm.KnownAbout(&pb.JobAbout{Name: s.Name, RerunOf: uint64(s.RerunOf)}),
	}}})
	c.plan.Withdraw(suggestion)
	if err != nil {
		delete(c.buildTimes, id)
		return 0, err
	}
	return id, c.processDecisions()
}

// Cancel cancels a job. A running job ends when its worker is told.
func (c *Cluster) Cancel(id fsm.JobID) error {
	return c.applyAndPlan(&pb.Command{Op: &pb.Command_CancelJob{CancelJob: &pb.CancelJob{Job: uint64(id), Reason: "asked for"}}})
}

// Advance moves virtual time forward and runs all events until then.
func (c *Cluster) Advance(by time.Duration) error {
	until := c.now + by.Milliseconds()
	for {
		e, ok := c.events.popDue(until)
		if !ok {
			break
		}
		if err := c.advanceTo(max(c.now, e.at)); err != nil {
			return err
		}
		if err := e.run(); err != nil {
			return err
		}
	}
	return c.advanceTo(until)
}

// advanceTo tells the planner the time, and proposes its decisions before anything else happens.
func (c *Cluster) advanceTo(now int64) error {
	if now == c.now {
		return nil
	}
	c.now = now
	c.plan.Advance(now)
	return c.processDecisions()
}

// At calls a function at a virtual time.
func (c *Cluster) At(when time.Duration, what func() error) {
	c.events.add(originMs+when.Milliseconds(), what)
}

// Idle reports whether no events are left.
func (c *Cluster) Idle() bool { return len(c.events.heap) == 0 }

// Failover replaces the leader with one that knows only a snapshot. Connected workers reconnect
// and report what they run.
func (c *Cluster) Failover() error {
	var snapshot bytes.Buffer
	if _, err := c.state.WriteTo(&snapshot); err != nil {
		return err
	}
	c.state = fsm.New()
	if err := c.state.Restore(&snapshot); err != nil {
		return fmt.Errorf("restore the snapshot: %w", err)
	}
	c.rebuildPlan()
	for _, w := range c.workers {
		if !w.connected {
			c.scheduleLeaseExpiry(w)
			continue
		}
		c.addToPlan(w)
		if err := c.processDecisions(); err != nil {
			return err
		}
	}
	return c.processDecisions()
}

// killGrace is how long a worker may take to kill a build, as the leader assumes.
const killGrace = 5 * time.Second

// scheduleFreeKey frees the concurrency key of an ended lease, at the time by which its worker must
// have killed the build.
func (c *Cluster) scheduleFreeKey(lease fsm.LeaseID, a *fsm.Attempt) {
	c.events.add(c.now+a.RenewalTimeout+killGrace.Milliseconds(), func() error {
		return c.applyAndPlan(&pb.Command{Op: &pb.Command_FreePermit{FreePermit: &pb.FreePermit{Lease: uint64(lease)}}})
	})
}

// applyAndPlan applies a command and all the grants that follow from it.
func (c *Cluster) applyAndPlan(cmd *pb.Command) error {
	if _, err := c.applyCommand(cmd); err != nil {
		return err
	}
	return c.processDecisions()
}

// applyCommand applies a command and handles its events.
func (c *Cluster) applyCommand(cmd *pb.Command) (fsm.Result, error) {
	cmd.IssuedAtMs = c.now
	r := c.state.Apply(cmd)
	for _, e := range r.Events {
		c.handleEvent(e, plan.SubjectOf(c.state, &e))
	}
	if r.Refusal != nil {
		return r, r.Refusal
	}
	return r, nil
}

// handleEvent handles one event, as the leader's loop and the workers would.
func (c *Cluster) handleEvent(e fsm.Event, f plan.Subject) {
	if c.plan != nil {
		c.plan.HandleEvent(e, f)
	}
	switch e.Kind {
	case fsm.PoolChanged:
		if p, ok := c.state.Pool(Pool); ok && c.plan != nil {
			c.plan.SetPolicy(plan.PolicyOf(p.Limits()))
		}
	case fsm.WorkerPaused:
		if w, ok := c.state.Worker(Pool, e.Worker); ok {
			c.plan.SetInactive(e.Worker, inactiveReason(w))
		}
	case fsm.LeaseGranted:
		if f.IsRunning() {
			c.startBuild(f.Job, f.Attempt)
		}
	case fsm.CancelRequested:
		if w := c.findWorker(e.Worker); w != nil && w.connected {
			c.stops = append(c.stops, e.Lease)
		}
	case fsm.JobBackoff, fsm.JobQueued:
		if f.Job != nil && f.Job.Due() != 0 {
			c.wakeAt(f.Job.Due())
		}
	case fsm.AttemptEnded:
		if f.Attempt != nil && f.Attempt.Held {
			c.scheduleFreeKey(e.Lease, f.Attempt)
		}
	case fsm.JobSettled:
		c.handleJobFinished(e.Job)
	case fsm.WorkerForgotten:
		c.disconnectWorker(c.findWorker(e.Worker))
	}
}

func (c *Cluster) handleJobFinished(id fsm.JobID) {
	j, err := c.state.Job(id)
	if err != nil {
		return
	}
	delete(c.buildTimes, id)
	c.finishedSinceTrim++
	if c.observer.Ended != nil {
		c.observer.Ended(j)
	}
}

// wakeAt adds an event for the end of a back-off or a wait.
func (c *Cluster) wakeAt(at int64) {
	if c.due != 0 && c.due <= at {
		return
	}
	c.due = at
	c.events.add(at, func() error {
		c.due = 0
		if err := c.applyAndPlan(&pb.Command{Op: &pb.Command_Tick{Tick: &pb.Tick{}}}); err != nil {
			return err
		}
		if next := c.state.Due(); next != 0 {
			c.wakeAt(next)
		}
		return nil
	})
}

// processDecisions proposes the planner's decisions until there are none.
func (c *Cluster) processDecisions() error {
	for {
		if len(c.stops) > 0 {
			lease := c.stops[0]
			c.stops = c.stops[1:]
			if err := c.reportResult(lease, pb.OutcomeKind_OUTCOME_CANCELLED); err != nil {
				return err
			}
			continue
		}
		grants := c.plan.TakeGrants()
		if len(grants) == 0 {
			c.schedulePlannerTick()
			return c.trimFinishedJobs()
		}
		for _, g := range grants {
			if err := c.applyGrant(g); err != nil {
				return err
			}
		}
	}
}

// schedulePlannerTick adds an event that tells the planner the time, if time alone may lead to a decision.
func (c *Cluster) schedulePlannerTick() {
	if c.tickScheduled || !c.plan.NeedsTick() {
		return
	}
	c.tickScheduled = true
	c.events.add(c.now+tickInterval, func() error {
		c.tickScheduled = false
		c.plan.Advance(c.now)
		return c.processDecisions()
	})
}

// applyGrant applies a decision. The state should never refuse it, because no other command
// intervenes.
func (c *Cluster) applyGrant(g plan.Grant) error {
	_, err := c.applyCommand(&pb.Command{Op: &pb.Command_GrantLease{GrantLease: &pb.GrantLease{
		Job: uint64(g.Job), Worker: g.Worker, LeashMs: c.leaseTTL().Milliseconds(), InPlaceOf: uint64(g.InPlaceOf),
		Reservation: fsm.ReservationPB(g.Reservation),
	}}})
	if err != nil {
		return fmt.Errorf("the planner and the state disagree: %w", err)
	}
	c.plan.ResolveGrant(g.Job, false)
	return nil
}

// trimFinishedJobs removes finished jobs, as the leader does.
func (c *Cluster) trimFinishedJobs() error {
	for c.finishedSinceTrim >= trimBatch {
		ids := c.state.Trimmable(c.now, Pool, trimBatch)
		if len(ids) < trimBatch {
			c.finishedSinceTrim = 0
			return nil
		}
		trim := &pb.Trim{Jobs: make([]uint64, len(ids))}
		for i, id := range ids {
			trim.Jobs[i] = uint64(id)
		}
		if _, err := c.applyCommand(&pb.Command{Op: &pb.Command_Trim{Trim: trim}}); err != nil {
			return err
		}
	}
	return nil
}
