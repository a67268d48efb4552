package lead

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/plan"
)

// maxKeys is how many keys of its pool a worker may hold.
const maxKeys = 64

// serve serves one session.
func (t *term) serve(stream SessionStream, hello *pb.WorkerHello, by Caller) error {
	ctx := stream.Context()
	select {
	case <-t.ready:
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-t.leadership.Done():
		return errLeadershipLost
	}
	s, err := t.admit(stream, hello, by)
	if err != nil {
		t.metrics.sessions.WithLabelValues("refused").Inc()
		t.log.Debug("worker refused", "pool", hello.Pool, "worker", hello.Name, "remote", by.Remote, "error", err)
		return err
	}
	err = s.wait()
	t.leave(s, err)
	return err
}

// admit checks who the worker is, registers it, and begins its session.
func (t *term) admit(stream SessionStream, hello *pb.WorkerHello, by Caller) (*session, error) {
	ctx := stream.Context()
	g := registration{hello: hello, by: by, key: sha256.Sum256(hello.InstanceKey)}
	if len(hello.InstanceKey) < minInstanceKey {
		return nil, invalid("the worker's instance key has %d bytes, at least %d are needed: remove the key file from its state directory and restart it", len(hello.InstanceKey), minInstanceKey)
	}
	if err := jobkind.Check(hello.Kinds); err != nil {
		return nil, invalid("the worker's job kinds: %v", err)
	}
	if len(hello.Keys) > maxKeys {
		return nil, invalid("the worker holds %d keys of its pool, at most %d are allowed: leave the oldest out ('weir cap derive --newest-key')", len(hello.Keys), maxKeys)
	}
	if !t.hasPool(hello.Pool) {
		return nil, noPool(hello.Pool)
	}
	leave, err := t.lockName(ctx, workerName{hello.Pool, hello.Name})
	if err != nil {
		return nil, err
	}
	defer leave()
	if err := t.displace(ctx, g); err != nil {
		return nil, t.turnAway(ctx, hello, err)
	}
	if err := t.register(ctx, g); err != nil {
		return nil, t.turnAway(ctx, hello, err)
	}
	if err := t.surpass(ctx, hello); err != nil {
		return nil, err
	}
	return t.attach(stream, g)
}

// attach begins the session of a registered worker. It replaces an older session, and compares
// what the worker runs with the state.
func (t *term) attach(stream SessionStream, g registration) (*session, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p, ok := t.pools[g.hello.Pool]
	switch {
	case t.leadership.Err() != nil:
		return nil, errLeadershipLost
	case !ok:
		return nil, noPool(g.hello.Pool)
	}
	now := t.elapsed()
	m := p.roster.enlist(g.hello.Name, now, t.graceOf(p, g.hello.Name))
	if m.capability, m.revoked = g.by.CapabilityID, false; t.isRevoked(m.capability) {
		t.dismissMember(p, m)
		return nil, capabilityRevoked(m.capability)
	}
	how := "new"
	if m.session != nil {
		m.session.end(errSuperseded)
		how = "superseding"
	}
	t.metrics.sessions.WithLabelValues(how).Inc()
	t.sessionNo++
	s := &session{
		term: t, pool: p, member: m, name: g.hello.Name, key: g.key, boot: g.hello.BootId, by: g.by, status: g.hello.Status,
		update: updates{g.hello.Updates, g.hello.UpdateError}, kinds: g.hello.Kinds, features: jobkind.Supported(g.hello), revision: g.hello.Revision,
		id: fmt.Sprintf("%d-%d", t.number, t.sessionNo), out: newOutbox(), flushed: make(chan struct{}),
	}
	s.ctx, s.end = context.WithCancelCause(stream.Context())
	if m.awaited(now) {
		t.crowd.lastBack = now
	}
	m.session, m.met = s, true
	m.hear(now)
	clear(m.unnamed)
	t.welcome(s)
	w, err := t.reconcile(s, g.hello)
	if err != nil {
		m.session = nil
		s.end(err)
		return nil, err
	}
	m.pause, s.slots = w.Pause, w.Slots
	p.plan.Join(plan.Worker{
		Name: s.name, Slots: w.Slots, Labels: w.Labels, Kinds: g.hello.Kinds, Keys: g.hello.Keys, Features: s.features,
		Inactive: s.inactive(), MaxJobs: s.maxJobs(),
	})
	t.notes.poke()
	s.start(stream)
	t.reports.worker(pb.HappeningKind_HAPPENING_WORKER_CONNECTED, s)
	t.log.Info("worker connected", "pool", p.name, "worker", s.name, "remote", g.by.Remote, "relayed-by", g.by.RelayedBy,
		"slots", w.Slots, "running", len(g.hello.Running))
	return s, nil
}

// welcome tells the worker who leads, and its timeouts. A worker of a cluster whose state was
// restored here knows this cluster by the id of that one, and would refuse another.
func (t *term) welcome(s *session) {
	node := t.store.Node()
	s.check(s.out.welcome(&pb.Welcome{
		Session: s.id, Term: t.number, Leader: node.Name(), Addresses: t.addresses(), ClusterId: cmp.Or(s.by.Cluster, node.ClusterID().Origin()),
		LeaseTtlMs: s.pool.roster.ttl.Milliseconds(), HeartbeatMs: s.pool.roster.beat.Milliseconds(),
		ReconnectMaxMs: t.config.ReconnectMax.Milliseconds(),
	}))
}

// reconcile compares what the worker runs with the leases in the state. A lease newer than any
// that the worker has recorded never arrived, so it is granted again. If that lease is known to
// have begun, the worker came back with an older copy of its state directory, and the lease is
// given up. A recorded lease that no longer runs is reported by the worker itself. Builds
// without a lease must be killed.
func (t *term) reconcile(s *session, hello *pb.WorkerHello) (w *fsm.Worker, err error) {
	arrival := Arrival{Holder: &pb.Holder{Pool: s.pool.name, Worker: s.name, KeySha256: s.key[:]}, HighestLease: fsm.LeaseID(hello.HighestLease)}
	t.store.View(func(st *fsm.State) {
		arrival.At = st.Now()
		var ok bool
		if w, ok = st.Worker(s.pool.name, s.name); !ok || w.Key != s.key {
			err = &fsm.Refusal{Kind: fsm.Refused, Message: "the worker was forgotten while it connected; it may try again"}
			return
		}
		held := map[uint64]bool{}
		for j := range st.WorkerLeases(s.pool.name, s.name) {
			held[uint64(j.Lease)] = true
			runs := slices.ContainsFunc(hello.Running, func(r *pb.RunningAttempt) bool { return r.Lease == uint64(j.Lease) })
			if runs {
				t.began(s.member, uint64(j.Lease))
			}
			switch forgotten := !runs && uint64(j.Lease) > hello.HighestLease; {
			case runs && j.Cancel != nil:
				s.sendStop(&pb.Stop{Lease: uint64(j.Lease), Reason: pb.StopReason_STOP_CANCELLED, Message: j.Cancel.Reason})
			case forgotten && (s.member.leases[j.Lease] || j.Lease <= w.Begun || !s.supports(j)):
				s.member.disown(j.Lease)
				arrival.Disowned = append(arrival.Disowned, j.Lease)
			case forgotten:
				s.sendGrant(grantOf(j, j.Last(), s.pool, st.CacheScope(j)))
			}
			s.through = max(s.through, j.Lease)
		}
		for _, r := range hello.Running {
			if !held[r.Lease] {
				s.sendStop(&pb.Stop{Lease: r.Lease, Reason: pb.StopReason_STOP_FENCED, Message: "the lease is over"})
			}
		}
	})
	if err == nil && t.config.Arrived != nil {
		t.config.Arrived(arrival)
	}
	return w, err
}

// leave ends a session's part in the plan.
func (t *term) leave(s *session, cause error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s.member.session != s {
		return // another one has taken its place
	}
	s.member.session = nil
	s.pool.plan.Leave(s.name)
	t.notes.poke()
	registered := false
	t.store.View(func(st *fsm.State) { _, registered = st.Worker(s.pool.name, s.name) })
	if !registered && len(s.member.leases) == 0 {
		delete(s.pool.roster.members, s.name)
	}
	t.reports.worker(pb.HappeningKind_HAPPENING_WORKER_DISCONNECTED, s)
	t.log.Info("worker disconnected", "pool", s.pool.name, "worker", s.name, "leases", len(s.member.leases), "cause", cause)
}
