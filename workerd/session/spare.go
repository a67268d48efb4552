package session

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/weirbuild/weir/internal/syserr"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
)

// spareRetryDelay is roughly how long a worker leaves a node alone that gave it no spare connection.
const spareRetryDelay = time.Minute

// slowAnswer is how long the answer to a heartbeat may take before spare connections have to wait.
const slowAnswer = 500 * time.Millisecond

// fillingGrowth is how much the window grows if 200 workers arrive between two heartbeats.
const fillingGrowth = 500 * time.Millisecond

// keepSpareConns keeps a connection open to each node besides the session's own, until ctx ends. After
// an election the worker then needs no handshake, which is most of what a returning worker costs.
func (s *Session) keepSpareConns(ctx context.Context, sessionAddr string, acks <-chan *pb.HeartbeatAck) {
	plan := sparePlan{notBefore: s.spread.end, dialAt: map[string]time.Time{}}
	for ctx.Err() == nil {
		select {
		case ack := <-acks:
			s.updateSpareConns(ctx, sessionAddr, ack, &plan)
		case <-ctx.Done():
		}
	}
}

// updateSpareConns opens and closes connections to match the members. A cluster whose workers may all
// reconnect at once gets no spare connections.
func (s *Session) updateSpareConns(ctx context.Context, sessionAddr string, ack *pb.HeartbeatAck, plan *sparePlan) {
	window := time.Duration(ack.ReconnectWindowMs) * time.Millisecond
	var wanted []string
	if window > 0 {
		wanted = ack.Addresses[:min(len(ack.Addresses), maxAddresses)]
	}
	pins := s.identity.currentCapability().Pins()
	for addr, c := range s.conns {
		if addr != sessionAddr && (!slices.Contains(wanted, addr) || !c.isUsable(pins)) {
			s.closeConn(addr)
		}
	}
	plan.setWindow(window)
	if Boottime()-s.Renewed() > slowAnswer { // the leader or this machine is overloaded
		return
	}
	for _, addr := range wanted {
		if s.conns[addr] == nil && plan.isDue(addr, time.Now()) && s.cfg.Dials.tryAcquire(addr) {
			s.dialSpare(ctx, addr, plan)
			s.cfg.Dials.release(addr)
		}
	}
}

func (s *Session) dialSpare(ctx context.Context, addr string, plan *sparePlan) {
	c, err := s.dial(ctx, addr, dialTimeout, mtls.ProtoSpare)
	if err != nil {
		s.log.Debug("no spare connection", "node", addr, "error", errorText(err))
		plan.scheduleDial(addr, time.Now().Add(spareDelayAfter(err)))
		return
	}
	s.conns[addr] = c
	delete(plan.dialAt, addr)
}

// sparePlan spreads the opening of spare connections over the window: all workers miss one together when a
// node restarts. It reads no clock.
type sparePlan struct {
	window    time.Duration
	isFilling bool      // new workers are still arriving, and need the nodes' handshakes more
	notBefore time.Time // no spare is dialled before this time, so that returning workers get the handshakes
	dialAt    map[string]time.Time
}

// setWindow takes the leader's latest window, which grows with the number of workers.
func (p *sparePlan) setWindow(window time.Duration) {
	p.isFilling = window-p.window > fillingGrowth
	p.window = window
	if p.isFilling {
		clear(p.dialAt)
	}
}

func (p *sparePlan) scheduleDial(addr string, earliest time.Time) {
	p.dialAt[addr] = earliest.Add(rand.N(p.window))
}

// isDue reports whether it is time to open a connection that is missing.
func (p *sparePlan) isDue(addr string, now time.Time) bool {
	if p.isFilling || now.Before(p.notBefore) {
		return false
	}
	if p.dialAt[addr].IsZero() {
		p.scheduleDial(addr, now)
	}
	return !now.Before(p.dialAt[addr])
}

// spareDelayAfter returns how long to leave a node alone after a failed dial. A node that is busy or
// restarting is soon worth another try, whereas a firewall stays.
func spareDelayAfter(err error) time.Duration {
	if mtls.Busy(err) || syserr.IsConnectionRefused(err) {
		return 0
	}
	return jitter(spareRetryDelay)
}
