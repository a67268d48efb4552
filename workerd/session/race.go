package session

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/dial"
	"github.com/weirbuild/weir/proto/mtls"
)

// attempt is a dial, or a probe on an open connection. Neither tells the node anything about the worker.
type attempt struct {
	addr    string
	started time.Time
	isProbe bool
	conn    *conn
	err     error
}

// race holds the attempts since the last session. They continue while the worker asks a node, so that a near
// node without a leader cannot keep the worker from a distant leader.
type race struct {
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
	results chan *attempt

	pending     map[string]*attempt  // the latest attempt at each address, until it ends
	silentSince map[string]time.Time // when the first dial began that the address has not answered
}

func newRace(ctx context.Context) *race {
	r := &race{results: make(chan *attempt), pending: map[string]*attempt{}, silentSince: map[string]time.Time{}}
	r.ctx, r.cancel = context.WithCancel(ctx)
	return r
}

// stop ends all attempts and waits for them.
func (r *race) stop() {
	r.cancel()
	r.running.Wait()
}

// findNode returns the address of the first node that answers, whose connection is then in s.conns. It starts one
// attempt after another, and gives up none for that. The only error is ctx's.
func (s *Session) findNode(ctx context.Context) (string, error) {
	if s.race.ctx.Err() != nil { // a welcome has ended the last race
		s.race = newRace(ctx)
	}
	next := time.NewTimer(0)
	defer next.Stop()
	var latest *attempt
	for {
		select {
		case <-ctx.Done():
			return "", ctx.Err()
		case <-next.C:
			if started := s.startNextAttempt(latest); started != nil {
				latest = started
				next.Reset(s.attemptDelay())
			} else {
				next.Reset(s.delayWithoutAttempt())
			}
		case ended := <-s.race.results:
			if s.finishAttempt(ended) {
				return ended.addr, nil
			}
			if ended == latest {
				next.Reset(s.handleFailedAttempt(ended))
			}
		}
	}
}

// delayWithoutAttempt returns how long to wait when no address may be tried now.
func (s *Session) delayWithoutAttempt() time.Duration {
	untilTurn := time.Until(s.spread.turn)
	switch {
	case untilTurn <= 0:
		return s.attemptDelay()
	case len(s.race.pending) == 0: // nothing can change before the worker's turn
		return untilTurn
	}
	return min(untilTurn, s.attemptDelay())
}

// startNextAttempt tries the most promising address that may be tried now. It returns nil if there is none.
func (s *Session) startNextAttempt(latest *attempt) *attempt {
	s.route.setGiven(s.identity.currentCapability().Addrs())
	s.dialer.LearnNames(s.route.addrs...)
	s.closeUnusableConns()
	if leader := s.route.leader; leader != "" {
		isTried := s.race.pending[leader] != nil || (latest != nil && latest.addr == leader)
		if !isTried || !s.isSilent(leader) {
			return s.startAttempt(leader)
		}
		s.route.giveUpLeader(true)
	}
	for range len(s.route.addrs) + 1 {
		if started := s.startAttempt(s.route.nextAddress()); started != nil {
			return started
		}
	}
	return nil
}

// isSilent reports whether dials have brought no answer from an address for so long that it counts as out of reach.
func (s *Session) isSilent(addr string) bool {
	since, ok := s.race.silentSince[addr]
	return ok && time.Since(since) >= s.silenceLimit()
}

// startAttempt probes the open connection to addr. If there is none, or its probe is still unanswered, it dials.
// It also dials again beside a silent dial, which a load balancer may have given to a frozen node.
func (s *Session) startAttempt(addr string) *attempt {
	r, earlier := s.race, s.race.pending[addr]
	a := &attempt{addr: addr, started: time.Now()}
	switch {
	case earlier == nil && s.conns[addr] != nil:
		a.isProbe, a.conn = true, s.conns[addr]
	case earlier != nil && !earlier.isProbe && time.Since(earlier.started) < s.silenceLimit():
		return nil
	case !s.claimHandshake(addr):
		return nil
	case r.silentSince[addr].IsZero():
		r.silentSince[addr] = a.started
	}
	r.pending[addr] = a
	sendsProbe := a.isProbe && s.needsProbe(a.conn)
	r.running.Go(func() {
		switch {
		case sendsProbe:
			a.err = dial.Probe(r.ctx, a.conn)
		case !a.isProbe:
			a.conn, a.err = s.dial(r.ctx, addr, dialTimeout)
			s.cfg.Dials.release(addr)
		}
		select {
		case r.results <- a:
		case <-r.ctx.Done():
			if !a.isProbe && a.err == nil {
				a.conn.Close()
			}
		}
	})
	return a
}

// finishAttempt records how an attempt has ended, and reports whether the worker can ask its node now.
func (s *Session) finishAttempt(a *attempt) bool {
	if s.race.pending[a.addr] == a {
		delete(s.race.pending, a.addr)
	}
	switch {
	case mtls.Busy(a.err):
		delete(s.race.silentSince, a.addr)
		s.warnLimited(time.Now(), "node is busy with other workers: retrying", "node", a.addr)
		s.drawTurn(s.spread.recordBusy(true, time.Now()))
	case a.err != nil && !a.isProbe:
		s.warnLimited(time.Now(), "could not reach node", "node", a.addr, "error", errorText(a.err))
	case a.err != nil && s.conns[a.addr] == a.conn:
		s.closeConn(a.addr)
	case a.err == nil && !a.isProbe:
		s.closeConn(a.addr)
		s.conns[a.addr] = a.conn
	}
	if took := time.Since(a.started); a.err == nil && took > minAttemptDelay {
		s.recordSlowAnswer(took)
	}
	isTrusted := a.err == nil && slices.Equal(a.conn.pins, s.Capability().Pins()) // the capability may have been reloaded meanwhile
	if !isTrusted || s.conns[a.addr] != a.conn {
		return false
	}
	delete(s.race.silentSince, a.addr)
	delete(s.race.pending, a.addr) // if another dial is silent, it says nothing about this connection
	return true
}

// handleFailedAttempt returns the pause after the latest attempt has failed.
func (s *Session) handleFailedAttempt(a *attempt) time.Duration {
	if a.addr != s.route.leader || a.isProbe {
		return s.nextBackoff()
	}
	// A leader that has just died is still named until the election, and a busy one may have been replaced.
	s.route.giveUpLeader(s.isSilent(a.addr))
	return s.helloPause()
}
