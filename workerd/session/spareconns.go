package session

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/weirbuild/weir/internal/sys/syserr"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
)

// spareConnRetryDelay is roughly how long a worker waits before it dials a node again after failing to
// open a spare connection to it.
const spareConnRetryDelay = time.Minute

// minSpareConnRetryDelay limits the rate of dials to a node that is down, where no reconnect window does.
const minSpareConnRetryDelay = 5 * time.Second

// slowAnswer is how long a heartbeat's acknowledgement may take. If it takes longer, a worker of a large
// cluster puts off opening spare connections.
const slowAnswer = 500 * time.Millisecond

// fillingGrowth is how much the leader's reconnect window grows if 200 workers connect between two
// heartbeats. Faster growth means that the pool is still filling up.
const fillingGrowth = 500 * time.Millisecond

// spareConnKeeper keeps a spare connection open to every node other than the session's node. After an
// election, the worker can then reconnect without a TLS handshake, which is the main cost of a
// reconnect for the nodes. It works during one session, on a goroutine of its own.
type spareConnKeeper struct {
	session     *Session
	sessionAddr string
	conns       connSet // The Session takes them back when run has returned.
	plan        spareConnPlan
	takeover    *takeoverWatch
}

// newSpareConnKeeper returns a keeper of conns that dials nothing before the time notBefore.
func newSpareConnKeeper(s *Session, sessionAddr string, conns connSet, notBefore time.Time, takeover *takeoverWatch) *spareConnKeeper {
	plan := spareConnPlan{notBefore: notBefore, dialAt: map[string]time.Time{}}
	return &spareConnKeeper{session: s, sessionAddr: sessionAddr, conns: conns, plan: plan, takeover: takeover}
}

// run updates the connections after each acknowledged heartbeat, until ctx ends.
func (k *spareConnKeeper) run(ctx context.Context, acks <-chan *pb.HeartbeatAck) {
	defer k.takeover.endWatches()
	if k.session.last.term != 0 { // In a first session, only a heartbeat tells how large the cluster is.
		k.updateWatches(ctx, k.session.spread.window)
	}
	for ctx.Err() == nil {
		select {
		case ack := <-acks:
			k.updateConns(ctx, ack)
		case <-ctx.Done():
		}
	}
}

func (k *spareConnKeeper) updateWatches(ctx context.Context, window time.Duration) {
	var watched connSet
	if window <= maxWatchingWindow {
		watched = maps.Clone(k.conns)
		delete(watched, k.sessionAddr)
	}
	k.takeover.watchConns(ctx, watched)
}

// updateConns opens and closes spare connections to match the members listed in ack.
func (k *spareConnKeeper) updateConns(ctx context.Context, ack *pb.HeartbeatAck) {
	s := k.session
	window := time.Duration(ack.ReconnectWindowMs) * time.Millisecond
	wanted := ack.Addresses[:min(len(ack.Addresses), maxAddresses)]
	pins := s.Capability().Pins()
	for addr, c := range k.conns {
		if addr != k.sessionAddr && (!slices.Contains(wanted, addr) || !c.isUsable(pins)) {
			k.conns.close(addr)
		}
	}
	k.plan.setWindow(window)
	k.updateWatches(ctx, window)
	if Boottime()-s.Renewed() > slowAnswer && window > 0 { // the leader or this machine is overloaded
		return
	}
	for _, addr := range wanted {
		if k.conns[addr] == nil && k.plan.isDue(addr, time.Now()) && s.cfg.Dials.tryAcquire(addr) {
			k.dialSpareConn(ctx, addr)
			s.cfg.Dials.release(addr)
			k.updateWatches(ctx, window)
		}
	}
}

func (k *spareConnKeeper) dialSpareConn(ctx context.Context, addr string) {
	c, err := k.session.dial(ctx, addr, dialTimeout, mtls.ProtoSpare)
	if err != nil {
		k.session.log.Debug("no spare connection", "node", addr, "error", errorText(err))
		delay := spareConnDelayAfter(err)
		if k.plan.window == 0 {
			delay = max(delay, minSpareConnRetryDelay)
		}
		k.plan.scheduleDial(addr, time.Now().Add(delay))
		return
	}
	k.conns[addr] = c
	delete(k.plan.dialAt, addr)
}

// spareConnPlan schedules the dials for spare connections at random times within the reconnect window.
// Otherwise all workers would dial a restarted node at the same moment. The caller passes in the
// current time.
type spareConnPlan struct {
	window    time.Duration
	isFilling bool      // new workers are still connecting, and their handshakes take priority
	notBefore time.Time // no spare is dialled before this time, so that returning workers get the handshakes
	dialAt    map[string]time.Time
}

// setWindow records the leader's latest reconnect window, which grows with the number of workers.
// Fast growth postpones all dials.
func (p *spareConnPlan) setWindow(window time.Duration) {
	p.isFilling = window-p.window > fillingGrowth
	p.window = window
	if p.isFilling {
		clear(p.dialAt)
	}
}

func (p *spareConnPlan) scheduleDial(addr string, earliest time.Time) {
	p.dialAt[addr] = earliest.Add(rand.N(max(p.window, 1)))
}

// isDue reports whether it is time to dial the missing spare connection to addr. The first call for
// an address chooses that time.
func (p *spareConnPlan) isDue(addr string, now time.Time) bool {
	if p.isFilling || now.Before(p.notBefore) {
		return false
	}
	if p.dialAt[addr].IsZero() {
		p.scheduleDial(addr, now)
	}
	return !now.Before(p.dialAt[addr])
}

// spareConnDelayAfter returns how long to wait before dialing a node again after the error err. A node
// that is busy or restarting can be retried soon. Other errors suggest a firewall, which is
// unlikely to go away.
func spareConnDelayAfter(err error) time.Duration {
	if mtls.Busy(err) || syserr.IsConnectionRefused(err) {
		return 0
	}
	return jitter(spareConnRetryDelay)
}
