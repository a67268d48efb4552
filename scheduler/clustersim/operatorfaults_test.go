//go:build linux

package clustersim

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/pb"
)

// operatorPatience is how long the operator of a fault waits for an answer.
const operatorPatience = 10 * time.Second

// giveCommand has an operator call the cluster, while the history goes on.
func (l *clusterLevel) giveCommand(title string, call func(context.Context, pb.AdminServiceClient) error) {
	admin := l.admin.Admin()
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), operatorPatience)
		defer cancel()
		l.w.note("%s: %v", title, call(ctx, admin))
	}()
}

// evictJobs takes all jobs off a worker. Half of the time, the worker is cut off and does not hear of it.
func evictJobs(f *activeFault) func() {
	k := f.pickWorker()
	f.title = "evict the jobs of " + k.name
	k.requestEviction()
	if f.dice.chance(0.5) {
		f.worker = nil // it stays in contact
		return func() {}
	}
	f.title += ", which is cut off"
	return isolateWorker(f.w, k)
}

// requestEviction evicts the named jobs, or all. That ends the deliveries of artifacts that have begun,
// but those of deployments only if they are named.
func (k *worker) requestEviction(named ...*job) {
	request := &pb.EvictJobsRequest{Pool: poolName, Worker: k.name}
	for _, j := range named {
		request.Jobs = append(request.Jobs, uint64(j.id))
	}
	forfeited := k.level.visits.listVisits(k, func(v visit) bool {
		isNamed := slices.ContainsFunc(named, func(j *job) bool { return fmt.Sprint(j.id) == v.task.Job })
		return v.isDeliveredLate && (isNamed || (len(named) == 0 && !v.isDeployment()))
	})
	k.level.giveCommand("evict the jobs of "+k.name, func(ctx context.Context, admin pb.AdminServiceClient) error {
		reply, err := admin.EvictJobs(ctx, request)
		if err != nil {
			return err
		}
		for range reply.Jobs {
			k.level.w.count("evictions")
		}
		for _, v := range forfeited {
			k.level.visits.changeVisit(v.task.Lease, func(v *visit) { v.isForfeited = true })
		}
		return nil
	})
}

// workerAccess is a capability for one worker.
type workerAccess struct {
	id     string
	secret capability.Capability
}

// spareAccesses is how many revocations of workers a history can have.
const spareAccesses = 4

func (l *clusterLevel) takeWorkerAccess() workerAccess {
	next := l.unusedAccesses[0]
	l.unusedAccesses = l.unusedAccesses[1:]
	return next
}

// revokeWorker revokes a worker's capability. At the fault's end, the worker is restarted with another.
func revokeWorker(w *world, k *worker) func() {
	l, revoked, next := k.level, k.access, k.level.takeWorkerAccess()
	k.isRevoked = true
	w.count("revoked-workers")
	l.giveCommand("revoke "+k.name, func(ctx context.Context, admin pb.AdminServiceClient) error {
		_, err := admin.RevokeCapability(ctx, &pb.RevokeCapabilityRequest{Id: revoked.id})
		return err
	})
	return func() {
		k.access, k.isRevoked, k.readmitted = next, false, time.Now()
		if k.proc != nil {
			k.kill()
		}
		k.start()
	}
}

func revokeSomeWorker(f *activeFault) func() {
	k := f.pickWorker()
	if !k.mayRevoke() {
		return f.skip()
	}
	f.title = f.kind.name + " " + k.name
	return revokeWorker(f.w, k)
}

func (k *worker) mayRevoke() bool { return !k.isRevoked && len(k.level.unusedAccesses) > 0 }

// mayRefuseExit reports whether the cluster has ended an attempt, and may have distrusted its worker's report.
func (l *clusterLevel) mayRefuseExit(a *fsm.Attempt) bool {
	k := l.findWorker(a.Worker)
	return wasEndedByCluster(a) && k != nil && k.readmitted.Add(faultAftermath).After(time.UnixMilli(a.Started))
}

func wasEndedByCluster(a *fsm.Attempt) bool {
	switch a.Outcome.GetKind() {
	case pb.OutcomeKind_OUTCOME_WORKER_LOST, pb.OutcomeKind_OUTCOME_WORKER_REVOKED, pb.OutcomeKind_OUTCOME_EVICTED:
		return true
	}
	return false
}

// findWorker returns nil for the witness.
func (l *clusterLevel) findWorker(name string) *worker {
	if i := slices.IndexFunc(l.workers, func(k *worker) bool { return k.name == name }); i >= 0 {
		return l.workers[i]
	}
	return nil
}

// takeDeploymentFromWorker evicts a build with a concurrency key, or revokes its worker, while that worker is cut off.
// The key must stay taken until the worker has ended the build itself.
func (s *stage) takeDeploymentFromWorker(d *dice) {
	l := s.level.(*clusterLevel)
	j := l.submitSpec(newHangingSpec(true))
	defer l.cancelAfterSubmit(j, 0)
	builder := s.awaitBuilder(j)
	if builder == nil {
		return
	}
	s.count("taken-deployments")
	k, ttl := l.findWorker(builder.name), leaseTTLs[s.profile.Name]
	s.separate(builder, s.machines...)
	s.sleep(pick(d, 0, 11*s.contactLimit()/20)) // a worker that has missed heartbeats does not get the job again
	if d.chance(0.3) && k.mayRevoke() {
		defer revokeWorker(s.world, k)()
	} else {
		k.requestEviction()
	}
	s.sleep(pick(d, ttl/2, 2*ttl))
	s.endFaults()
}

// changeLeaseTime gives the pool another lease time, and its default again at the fault's end.
func changeLeaseTime(f *activeFault) func() {
	l := f.w.level.(*clusterLevel)
	ttl := leaseTTLs[f.w.profile.Name] * pick[time.Duration](f.dice, 1, 4, 8) / 2
	f.title = fmt.Sprint(f.kind.name, " ", ttl)
	f.w.longestTTL = max(f.w.longestTTL, ttl)
	admin, ended := l.admin.Admin(), make(chan struct{})
	update := func(request *pb.UpdatePoolRequest) {
		_, err := admin.UpdatePool(context.Background(), request)
		f.w.note("update the pool (%v): %v", request, err)
	}
	go func() {
		update(&pb.UpdatePoolRequest{Name: poolName, Config: &pb.PoolConfig{LeaseTtlMs: ttl.Milliseconds()}})
		<-ended
		update(&pb.UpdatePoolRequest{Name: poolName, Config: &pb.PoolConfig{}, ToDefault: []string{"lease_ttl_ms"}})
	}()
	return func() { close(ended) }
}
