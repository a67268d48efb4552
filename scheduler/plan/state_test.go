package plan

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/fsm/fsmtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

// TestPlannerAgreesWithState connects the planner and the replicated state as a leader does: events
// arrive late, and the results of grants later still. Whenever everything has arrived, the planner
// must agree with the state, and in the end no job may be left.
func TestPlannerAgreesWithState(t *testing.T) {
	for seed := range testenv.Shrink(t, uint64(60), 4) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			o := newSimLeader(t, seed)
			for range 300 {
				o.step()
				o.processEvents(o.random.IntN(3) == 0)
				if t.Failed() {
					return
				}
			}
			o.drain()
		})
	}
}

// simLeader is a leader with its state, on virtual time.
type simLeader struct {
	t       *testing.T
	random  *rand.Rand
	state   *fsm.State
	pool    *Pool
	now     int64
	events  []fsm.Event
	results []func() // pending results of proposals
	closing bool

	hasRequests bool   // some jobs ask for limits; see request_test.go
	awayForGood string // a worker that never returns, and that drain does not wait for
}

const simPool = "p"

func newSimLeader(t *testing.T, seed uint64) *simLeader {
	o := &simLeader{t: t, random: rand.New(rand.NewPCG(seed, 5)), now: 1_000_000, state: fsm.New()}
	o.pool = New(Policy{}, stateHistory{o.state})
	o.applyCommand(&pb.Command{Op: &pb.Command_SetFeatureLevel{SetFeatureLevel: &pb.SetFeatureLevel{Level: fsm.FeatureLevel}}})
	o.applyCommand(fsmtest.CreatePool(simPool, o.config()))
	for i := range 3 {
		o.applyCommand(fsmtest.AddClient(fmt.Sprint("c", i), 1))
		register := fsmtest.RegisterWorker(simPool, fmt.Sprint("w", i), uint32(1+o.random.IntN(4)), o.labels()...)
		register.GetRegisterWorker().ExtraSlots = uint32(o.random.IntN(3))
		o.applyCommand(register)
	}
	o.rebuild()
	for i := range 3 {
		o.join(fmt.Sprint("w", i))
	}
	return o
}

type stateHistory struct{ s *fsm.State }

func (b stateHistory) Has(hint, worker string) bool { return b.s.HasHint(simPool, hint, worker) }
func (b stateHistory) Workers(hint string, maxCount int) []string {
	return WorkersOf(b.s, simPool, hint, maxCount)
}
func (b stateHistory) Costs(client, hint string) Costs { return CostsOf(b.s, simPool, client, hint) }

func (o *simLeader) config() *pb.PoolConfig {
	c := &pb.PoolConfig{Learn: pb.Switch(1 + o.random.IntN(2)), Steal: pb.Switch(1 + o.random.IntN(2)), Attempts: 30, BackoffMs: 1, MaxBackoffMs: 2}
	c.Shares = pb.ShareRule(o.random.IntN(3))
	if o.hasRequests && o.random.IntN(5) > 0 {
		c.ReserveMemory, c.HoldBack = pb.Switch_SWITCH_ON, pb.Switch(1+o.random.IntN(2))
	}
	if o.random.IntN(2) == 0 {
		c.MaxRunning, c.MaxRunningPerClient = int64(o.random.IntN(5)), int64(o.random.IntN(4))
	}
	return c
}

func (o *simLeader) labels() (labels []*pb.Label) {
	if o.random.IntN(2) == 0 {
		labels = append(labels, &pb.Label{Name: "arch", Value: "arm"})
	}
	return labels
}

// applyCommand applies a command. Its events are delivered later.
func (o *simLeader) applyCommand(c *pb.Command) fsm.Result {
	r := o.state.Apply(fsmtest.At(o.now, c))
	o.events = append(o.events, r.Events...)
	return r
}

// processEvents delivers all or some of the pending events and proposal results.
func (o *simLeader) processEvents(all bool) {
	notes, late := o.results, []func(){}
	if !all {
		n := o.random.IntN(len(notes) + 1)
		notes, late = notes[:n], notes[n:]
	}
	events := o.events
	o.events, o.results = nil, slices.Clone(late)
	for _, e := range events {
		f := SubjectOf(o.state, &e)
		switch e.Kind {
		case fsm.PoolChanged:
			p, _ := o.state.Pool(simPool)
			o.pool.SetPolicy(PolicyOf(p.Limits()))
		case fsm.ClientChanged:
			e.Pool = simPool
		case fsm.WorkerPaused:
			o.activate(e.Worker)
		}
		o.pool.HandleEvent(e, f)
	}
	for _, n := range notes {
		n()
	}
	for _, g := range o.pool.TakeGrants() {
		o.grant(g)
	}
	checkIndexes(o.t, o.pool)
	if len(o.results)+len(o.events) == 0 {
		o.checkAgreement()
	}
}

func (o *simLeader) grant(g Grant) {
	o.maybeStep()
	c := fsmtest.Grant(g.Job, g.Worker)
	c.GetGrantLease().InPlaceOf, c.GetGrantLease().Reservation = uint64(g.InPlaceOf), fsm.ReservationPB(g.Reservation)
	if g.RenewalTimeout {
		c.GetGrantLease().LeashMs = 15_000
	}
	r := o.applyCommand(c)
	o.results = append(o.results, func() {
		waits := r.Refusal != nil && IsQueued(o.state, g.Job)
		o.pool.ResolveGrant(g.Job, waits)
	})
	o.maybeStep()
}

// maybeStep sometimes makes another change right before or after a grant.
func (o *simLeader) maybeStep() {
	if !o.closing && o.random.IntN(8) == 0 {
		o.step()
	}
}

func (o *simLeader) activate(worker string) {
	w, _ := o.state.Worker(simPool, worker)
	why := ""
	if w.Pause != nil {
		why = w.Pause.Words()
	}
	o.pool.SetInactive(worker, why)
}

func (o *simLeader) join(worker string) {
	w, _ := o.state.Worker(simPool, worker)
	o.pool.Join(Worker{Name: worker, Slots: w.Slots, ExtraSlots: w.ExtraSlots, Labels: w.Labels, Resources: w.Resources, Features: jobkind.AllFeatures})
	o.activate(worker)
}

// rebuild reloads the planner from the state, as after a loss of events.
func (o *simLeader) rebuild() {
	o.events = nil
	p, _ := o.state.Pool(simPool)
	o.pool.SetPolicy(PolicyOf(p.Limits()))
	o.pool.Rebuild(o.state, p)
	for w := range o.state.Workers(simPool) {
		o.activate(w.Name)
		o.pool.ExpectWorker(w)
	}
	o.pool.Resume()
}

func (o *simLeader) step() {
	worker := fmt.Sprint("w", o.random.IntN(3))
	switch n := o.random.IntN(40); {
	case n < 14:
		o.submit()
	case n < 24:
		o.endRandomJob(func(j *fsm.Job) *pb.Command {
			kinds := []pb.OutcomeKind{pb.OutcomeKind_OUTCOME_SUCCEEDED, pb.OutcomeKind_OUTCOME_FAILED, pb.OutcomeKind_OUTCOME_WORKER_ERROR}
			return fsmtest.Finish(j.Lease, fsmtest.Holder(simPool, j.Worker()), kinds[o.random.IntN(3)])
		})
	case n < 27:
		o.endRandomJob(func(j *fsm.Job) *pb.Command {
			return fsmtest.Expire(j.Lease, []pb.OutcomeKind{pb.OutcomeKind_OUTCOME_EVICTED, pb.OutcomeKind_OUTCOME_WORKER_LOST}[o.random.IntN(2)], "")
		})
	case n < 30:
		o.applyCommand(fsmtest.Cancel(fsm.JobID(1+o.random.Uint64N(uint64(o.state.LastJob())+1)), ""))
	case n < 32:
		o.freeKeys()
	case n < 33:
		o.applyCommand(&pb.Command{
			Op: &pb.Command_PauseWorkers{PauseWorkers: &pb.PauseWorkers{
				Pool:   simPool,
				Names:  []string{worker},
				Resume: o.random.IntN(2) == 0,
			}},
		})
	case n < 34:
		o.applyCommand(&pb.Command{Op: &pb.Command_UpdatePool{UpdatePool: &pb.UpdatePool{Name: simPool, Config: o.config()}}})
	case n < 35:
		maxCount := int64(o.random.IntN(3))
		o.applyCommand(&pb.Command{
			Op: &pb.Command_SetAllowance{SetAllowance: &pb.SetAllowance{
				Client:     fmt.Sprint("c", o.random.IntN(3)),
				Pool:       simPool,
				MaxRunning: &maxCount,
			}},
		})
	case n < 36:
		o.pool.Leave(worker)
		if o.pool.Queued()%2 == 0 { // as if there had been an election
			o.rebuild()
		}
		o.results = append(o.results, func() { o.join(worker) })
	case n < 37 && o.random.IntN(4) == 0:
		o.rebuild()
	case n < 37:
		client := fmt.Sprint("c", o.random.IntN(3))
		o.applyCommand(&pb.Command{Op: &pb.Command_RemoveClient{RemoveClient: &pb.RemoveClient{Name: client}}})
		o.maybeStep()
		o.applyCommand(fsmtest.AddClient(client, 1))
	case n < 38:
		o.applyCommand(&pb.Command{Op: &pb.Command_ForgetHints{ForgetHints: &pb.ForgetHints{
			Pool: simPool, Worker: worker, Hints: []*pb.PrunedHint{{Hint: fmt.Sprint("h", o.random.IntN(3)), Lease: 1 << 40}},
		}}})
	default:
		o.now += int64(o.random.IntN(100_000))
		o.applyCommand(fsmtest.Tick())
		o.pool.Advance(o.now)
	}
}

// submit submits a job, with the grant that the planner suggests.
func (o *simLeader) submit() {
	submit := fsmtest.Submit(fmt.Sprint("c", o.random.IntN(3)), simPool, "", func(c *pb.SubmitJob) {
		c.Urgent, c.Slots, c.Priority = o.random.IntN(6) == 0, uint32(max(o.random.IntN(7)-2, 1)), uint32(max(o.random.IntN(6)-3, 0))
		c.Interactive = o.random.IntN(4) == 0
		c.GoesFirst = c.Interactive && c.Priority == 0
		if n := o.random.IntN(6); n < 3 {
			c.CacheHint = fmt.Sprint("h", n)
		}
		if n := o.random.IntN(6); n < 2 {
			c.Concurrency = &pb.Concurrency{Key: fmt.Sprint("k", n), Most: uint32(1 + n)}
		}
		if o.random.IntN(6) == 0 {
			c.Labels = []*pb.Label{{Name: "arch", Value: "arm"}}
		}
	})
	c := submit.GetSubmitJob()
	spec := &pb.JobSpec{Concurrency: c.Concurrency}
	if o.hasRequests {
		o.addRequest(c, spec)
	}
	suggestion := o.pool.Suggest(Job{
		Client: c.Client, Hint: c.CacheHint, Concurrency: c.Concurrency.GetKey(), AtMost: c.Concurrency.GetMost(),
		Need: Need{
			Kind:        jobkind.OfBytes(c.Spec),
			Slots:       c.Slots,
			Labels:      labelsOf(c.Labels),
			Features:    jobkind.RequiredOfWorker(spec),
			Interactive: c.Interactive,
			Request:     RequestOf(spec),
		},
	})
	c.GrantTo, c.LeashMs = suggestion.Worker(), 15_000
	o.applyCommand(submit)
	o.results = append(o.results, func() { o.pool.Withdraw(suggestion) })
}

func labelsOf(labels []*pb.Label) (out []fsm.Label) {
	for _, l := range labels {
		out = append(out, fsm.Label{Name: l.Name, Value: l.Value})
	}
	return out
}

// endRandomJob ends one of the running jobs.
func (o *simLeader) endRandomJob(how func(*fsm.Job) *pb.Command) {
	if running := slices.Collect(o.state.Leases(simPool)); len(running) > 0 {
		o.applyCommand(how(running[o.random.IntN(len(running))]))
	}
}

func (o *simLeader) freeKeys() {
	for _, a := range o.state.Holds() {
		o.applyCommand(&pb.Command{Op: &pb.Command_FreePermit{FreePermit: &pb.FreePermit{Lease: uint64(a.Lease)}}})
		return
	}
}

// checkAgreement checks that the planner and the state agree about every job.
func (o *simLeader) checkAgreement() {
	queued := 0
	for j := range o.state.Queue(simPool) {
		queued++
		known, ok := o.pool.jobs[j.ID]
		switch {
		case !ok:
			o.t.Errorf("the planner has lost job %d", j.ID)
		case known.stateFairStart != j.FairStart, known.fairStart != o.pool.rule.placeOf(placeOf(known)):
			o.t.Errorf("job %d starts at %d; the planner was told %d, and has it at %d, not %d",
				j.ID, j.FairStart, known.stateFairStart, known.fairStart, placeOf(known))
		}
	}
	for w := range o.state.Workers(simPool) {
		if known, ok := o.pool.workers[w.Name]; ok && known.connected && known.freeSlots() != int(w.Free()) {
			o.t.Errorf("worker %s has %d free slots, and the planner counts %d", w.Name, w.Free(), known.freeSlots())
		}
	}
	leases := len(slices.Collect(o.state.Leases(simPool)))
	if o.pool.Queued() != queued || len(o.pool.leases) != leases {
		o.t.Errorf("%d jobs wait and %d run, and the planner knows %d and %d", queued, leases, o.pool.Queued(), len(o.pool.leases))
	}
}

// placeOf returns the fair start time that the planner should have for a job: after a trade, that of
// the other job in the state.
func placeOf(j *job) int64 {
	if j.tradedWith != nil && j.tradedWith.tradedWith == j {
		return j.tradedWith.stateFairStart
	}
	return j.stateFairStart
}

// drain runs all runnable jobs to completion.
func (o *simLeader) drain() {
	o.closing = true
	o.applyCommand(&pb.Command{Op: &pb.Command_PauseWorkers{PauseWorkers: &pb.PauseWorkers{Pool: simPool, Names: []string{"w0", "w1", "w2"}, Resume: true}}})
	for range 2000 {
		if p, _ := o.state.Pool(simPool); p.Queued+p.Backoff+p.Running == 0 {
			return
		}
		o.now += 2000
		o.applyCommand(fsmtest.Tick())
		o.pool.Advance(o.now)
		o.endRandomJob(func(j *fsm.Job) *pb.Command {
			return fsmtest.Finish(j.Lease, fsmtest.Holder(simPool, j.Worker()), pb.OutcomeKind_OUTCOME_SUCCEEDED)
		})
		o.freeKeys()
		o.processEvents(true)
		if o.t.Failed() {
			return
		}
	}
	for j := range o.state.Queue(simPool) {
		for w := range o.state.Workers(simPool) {
			if w.Name != o.awayForGood && w.Slots >= j.Slots && (len(j.Labels) == 0 || len(w.Labels) > 0) {
				o.t.Errorf("job %d is left: %v", j.ID, o.pool.Explainer().Explain(j.ID, 0))
			}
		}
	}
}
