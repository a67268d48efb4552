package sim

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/plan"
)

// worker is a simulated worker.
type worker struct {
	name        string
	connected   bool
	disconnects int // how often it has disconnected
	unreported  []result
}

// result is the end of a build that the worker has not reported yet.
type result struct {
	lease fsm.LeaseID
	kind  pb.OutcomeKind
}

func (c *Cluster) findWorker(name string) *worker {
	i := slices.IndexFunc(c.workers, func(w *worker) bool { return w.name == name })
	if i < 0 {
		return nil
	}
	return c.workers[i]
}

func (c *Cluster) requireWorker(name string) (*worker, error) {
	if w := c.findWorker(name); w != nil {
		return w, nil
	}
	return nil, fmt.Errorf("there is no worker %s", name)
}

func instanceKey(name string) []byte {
	key := sha256.Sum256([]byte(name))
	return key[:]
}

// Connect connects a worker, or reconnects it. The worker reports builds that ended meanwhile,
// stops builds whose leases have ended, and takes jobs.
func (c *Cluster) Connect(name string, slots uint32, labels []*pb.Label) error {
	return c.ConnectWithExtraSlots(name, slots, 0, labels)
}

// ConnectWithExtraSlots is Connect for a worker that has further slots for interactive jobs.
func (c *Cluster) ConnectWithExtraSlots(name string, slots, extraSlots uint32, labels []*pb.Label) error {
	return c.connectWorker(&pb.RegisterWorker{Name: name, Slots: slots, ExtraSlots: extraSlots, Labels: labels})
}

// connectWorker is like Connect, but takes the worker's whole registration. It fills in the pool
// and the worker's key.
func (c *Cluster) connectWorker(register *pb.RegisterWorker) error {
	name := register.Name
	register.Pool = Pool
	register.KeySha256 = instanceKey(name)
	register.Version = "sim"
	if _, err := c.applyCommand(&pb.Command{Op: &pb.Command_RegisterWorker{RegisterWorker: register}}); err != nil {
		return err
	}
	w := c.findWorker(name)
	if w == nil {
		w = &worker{name: name}
		c.workers = append(c.workers, w)
	}
	w.connected = true
	c.addToPlan(w)
	for j := range c.state.WorkerLeases(Pool, name) {
		if j.Cancel != nil {
			c.stops = append(c.stops, j.Lease)
		}
	}
	stored := w.unreported
	w.unreported = nil
	for _, r := range stored {
		if err := c.reportResult(r.lease, r.kind); err != nil {
			return err
		}
	}
	return c.processDecisions()
}

// addToPlan tells the planner about a connected worker.
func (c *Cluster) addToPlan(w *worker) {
	registered, _ := c.state.Worker(Pool, w.name)
	c.plan.Join(plan.Worker{
		Name: w.name, Slots: registered.Slots, ExtraSlots: registered.ExtraSlots, Labels: registered.Labels, Resources: registered.Resources,
		Features: jobkind.AllFeatures, Inactive: inactiveReason(registered),
	})
}

func inactiveReason(w *fsm.Worker) string {
	if w.Pause != nil {
		return w.Pause.Words()
	}
	return ""
}

// Leave disconnects a worker. Its builds continue. Their leases end unless the worker returns
// within the time to live.
func (c *Cluster) Leave(name string) error {
	w, err := c.requireWorker(name)
	if err != nil {
		return err
	}
	if !w.connected {
		return fmt.Errorf("worker %s is not connected", name)
	}
	c.disconnectWorker(w)
	return c.processDecisions()
}

func (c *Cluster) disconnectWorker(w *worker) {
	if w == nil || !w.connected {
		return
	}
	w.connected = false
	w.disconnects++
	c.plan.Leave(w.name)
	c.scheduleLeaseExpiry(w)
}

// scheduleLeaseExpiry expires a worker's leases unless it reconnects within the TTL.
func (c *Cluster) scheduleLeaseExpiry(w *worker) {
	left := w.disconnects
	c.events.add(c.now+c.leaseTTL().Milliseconds(), func() error {
		if w.connected || w.disconnects != left {
			return nil
		}
		for _, j := range slices.Collect(c.state.WorkerLeases(Pool, w.name)) {
			expire := &pb.ExpireLease{
				Lease: uint64(j.Lease), Why: pb.OutcomeKind_OUTCOME_WORKER_LOST,
				Message: fmt.Sprintf("worker %s was not heard for %v", w.name, c.leaseTTL()),
			}
			if _, err := c.applyCommand(&pb.Command{Op: &pb.Command_ExpireLease{ExpireLease: expire}}); err != nil {
				return err
			}
		}
		return c.processDecisions()
	})
}

func (c *Cluster) leaseTTL() time.Duration {
	pool, _ := c.state.Pool(Pool)
	if ttl := pool.Limits().LeaseTtlMs; ttl != 0 {
		return time.Duration(ttl) * time.Millisecond
	}
	return LeaseTTL
}

// SetPaused pauses or resumes a worker, like an operator.
func (c *Cluster) SetPaused(name string, paused bool) error {
	return c.applyAndPlan(&pb.Command{Op: &pb.Command_PauseWorkers{PauseWorkers: &pb.PauseWorkers{
		Pool: Pool, Names: []string{name}, Resume: !paused,
	}}})
}

// Forget removes a worker and its cache hints, and disconnects it.
func (c *Cluster) Forget(name string) error {
	if err := c.applyAndPlan(&pb.Command{Op: &pb.Command_ForgetWorker{ForgetWorker: &pb.ForgetWorker{Pool: Pool, Name: name}}}); err != nil {
		return err
	}
	c.workers = slices.DeleteFunc(c.workers, func(w *worker) bool { return w.name == name })
	return nil
}

// startBuild starts a build on its worker.
func (c *Cluster) startBuild(j *fsm.Job, a *fsm.Attempt) {
	if c.observer.Started != nil {
		c.observer.Started(j, a)
	}
	takes, ok := c.buildTimes[j.ID]
	if !ok {
		return
	}
	key := cacheKey{a.Worker, j.Hint}
	until := c.now + takes.Uncached.Milliseconds()
	switch {
	case a.Cached:
		until = c.now + takes.Cached.Milliseconds()
		if first, ok := c.cacheReadyAt[key]; ok && takes.Joins {
			until += max(first-c.now, 0)
		}
	case j.Hint != "" && takes.Joins:
		c.cacheReadyAt[key] = until
		c.events.add(until, func() error { delete(c.cacheReadyAt, key); return nil })
	}
	lease := a.Lease
	name := a.Worker
	c.events.add(until, func() error { return c.endBuild(name, lease, pb.OutcomeKind_OUTCOME_SUCCEEDED) })
}

// cacheKey is a worker's cache for one hint.
type cacheKey struct{ worker, hint string }

// endBuild ends a build. Its worker reports this now, or when it reconnects.
func (c *Cluster) endBuild(name string, lease fsm.LeaseID, kind pb.OutcomeKind) error {
	w := c.findWorker(name)
	switch {
	case w == nil:
		return nil // the worker was forgotten, and its leases ended
	case !w.connected:
		w.unreported = append(w.unreported, result{lease, kind})
		return nil
	}
	if err := c.reportResult(lease, kind); err != nil {
		return err
	}
	return c.processDecisions()
}

// reportResult delivers the result of a build, unless its lease has ended.
func (c *Cluster) reportResult(lease fsm.LeaseID, kind pb.OutcomeKind) error {
	j, running := c.state.Lease(lease)
	if !running {
		return nil
	}
	holder := &pb.Holder{Pool: Pool, Worker: j.Worker(), KeySha256: instanceKey(j.Worker())}
	_, err := c.applyCommand(&pb.Command{Op: &pb.Command_FinishAttempt{FinishAttempt: &pb.FinishAttempt{
		Lease: uint64(lease), Holder: holder, Outcome: &pb.Outcome{Kind: kind},
	}}})
	return err
}

// Finish ends the running build of a job.
func (c *Cluster) Finish(id fsm.JobID, kind pb.OutcomeKind) error {
	j, err := c.state.Job(id)
	if err != nil {
		return err
	}
	if !j.Running() {
		return fmt.Errorf("the job is not running: it is %s", fsm.StateName(j.State))
	}
	return c.endBuild(j.Worker(), j.Lease, kind)
}

func labelsOf(labels []*pb.Label) []fsm.Label {
	var out []fsm.Label
	for _, l := range labels {
		out = append(out, fsm.Label{Name: l.GetName(), Value: l.GetValue()})
	}
	return out
}

func sortLabels(labels []*pb.Label) {
	slices.SortFunc(labels, func(a, b *pb.Label) int { return strings.Compare(a.GetName(), b.GetName()) })
}
