package session

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/weirbuild/weir/internal/network/dial"
	"github.com/weirbuild/weir/proto/mtls"
)

// To find a node, the worker starts attempts one after another, attemptDelay apart, and uses the first that
// succeeds. It tries the leader if a node has named one, and otherwise the known addresses in turn. An address
// is silent if its dials have gone unanswered for silenceLimit. The worker then stops preferring a silent
// leader, and may ask another node to relay.
//
// After an election, all workers would dial at once. So each may dial only from its own spread.turn on, but
// may probe its open connections at any time. If a node reports that it has become the leader (a takeover),
// the worker turns to that node.

// attempt is one try to reach a node: a dial, or a probe on an open connection. Neither identifies
// the worker to the node, so several attempts can run at once.
type attempt struct {
	addr    string
	started time.Time
	isProbe bool
	conn    *conn
	err     error
}

// race holds the concurrent connection attempts since the last session. They keep running while the
// worker sends its hello to a node that has answered. Otherwise a nearby node that knows no leader
// would always win, and the worker would never reach a distant leader.
type race struct {
	*dial.Race[*attempt]
	pending     map[string]*attempt  // the latest attempt at each address, until it ends
	silentSince map[string]time.Time // for each address, when the oldest unanswered dial began
	takeover    *takeoverWatch
	elected     <-chan string // the address of a new leader; nil once it has been received
}

func (s *Session) newRace(ctx context.Context) *race {
	elected := make(chan string, 1)
	onTakeover := func(leader string) {
		select {
		case elected <- leader:
		default:
		}
	}
	return &race{
		Race: dial.NewRace[*attempt](ctx), pending: map[string]*attempt{}, silentSince: map[string]time.Time{},
		takeover: &takeoverWatch{session: s, term: s.last.term, onTakeover: onTakeover}, elected: elected,
	}
}

// stopRace ends all attempts and waits for them.
func (s *Session) stopRace() {
	if s.race == nil {
		return
	}
	s.race.takeover.endWatches()
	s.race.Stop(func(late *attempt) {
		if !late.isProbe {
			late.conn.Close()
		}
	})
	s.race = nil
}

// findNode returns the address of the first node that answers, and leaves the connection to it in
// s.conns. It starts attempts one after another, without cancelling the earlier ones. It fails only
// if ctx ends.
func (s *Session) findNode(ctx context.Context) (string, error) {
	if s.race == nil {
		s.race = s.newRace(ctx)
	}
	next := time.NewTimer(0)
	defer next.Stop()
	var latest *attempt
	for {
		select {
		case <-ctx.Done():
			return "", ctx.Err()
		case <-next.C:
			if started := s.startNextAttempt(ctx, latest); started != nil {
				latest = started
				next.Reset(s.attemptDelay())
			} else {
				next.Reset(s.delayWithoutAttempt())
			}
		case leader := <-s.race.elected:
			next.Reset(s.followTakeover(leader))
		case result := <-s.race.Results:
			ended := result.Value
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
	case len(s.race.pending) == 0: // No attempt is running, so nothing can change before the worker may dial again.
		return untilTurn
	}
	return min(untilTurn, s.attemptDelay())
}

// startNextAttempt tries the most promising address that may be tried now. It returns nil if there is none.
func (s *Session) startNextAttempt(ctx context.Context, latest *attempt) *attempt {
	s.route.setGiven(s.identity.currentCapability().Addrs())
	s.dialer.LearnNames(s.route.addrs...)
	s.conns.closeUnusable(s.Capability().Pins())
	if leader := s.route.leader; leader != "" {
		isPending := s.race.pending[leader] != nil
		isTried := isPending || (latest != nil && latest.addr == leader)
		isUnreachable := isTried && s.isSilent(leader)
		if !isUnreachable {
			// If the worker may not dial yet, it waits. But it does not wait to dial the node that
			// it has lost, because the other nodes may name a new leader meanwhile.
			started := s.startAttempt(ctx, leader)
			if started != nil || isPending || leader != s.spread.lost {
				return started
			}
		}
		s.route.giveUpLeader(isUnreachable)
	}
	for _, addr := range s.route.candidates() {
		if started := s.startAttempt(ctx, addr); started != nil {
			s.route.recordTried(addr)
			return started
		}
	}
	return nil
}

// isSilent reports whether dials to addr have gone unanswered for so long that it counts as
// unreachable.
func (s *Session) isSilent(addr string) bool {
	since, ok := s.race.silentSince[addr]
	return ok && time.Since(since) >= s.silenceLimit()
}

// warnIfAllAreSilent gives advice if no known address answers. Nobody can tell the worker new ones then.
func (s *Session) warnIfAllAreSilent() {
	mayAnswer := func(addr string) bool { return !s.isSilent(addr) }
	if !slices.ContainsFunc(s.route.addrs, mayAnswer) {
		s.warnLimited(time.Now(), "no node can be reached: if the cluster has moved to other addresses, "+
			"run 'weir cap refresh FILE --node HOST:PORT' on the worker's capability, and restart the worker")
	}
}

// startAttempt probes the open connection to addr. If there is no connection, or an earlier probe
// is still unanswered, it dials instead. It returns nil if no attempt may start now.
func (s *Session) startAttempt(ctx context.Context, addr string) *attempt {
	r := s.race
	earlier := s.race.pending[addr]
	a := &attempt{addr: addr}
	switch {
	case earlier == nil && s.conns[addr] != nil:
		a.isProbe = true
		a.conn = s.conns[addr]
	case earlier != nil && !earlier.isProbe, !s.acquireHandshake(ctx, addr):
		return nil
	}
	a.started = time.Now() // The time spent in acquireHandshake does not count as silence.
	if !a.isProbe && r.silentSince[addr].IsZero() {
		r.silentSince[addr] = a.started
	}
	r.pending[addr] = a
	sendsProbe := a.isProbe && s.needsProbe(a.conn)
	redialDelay := s.silenceLimit()
	r.Start(func(ctx context.Context, _ int) (*attempt, error) {
		switch {
		case sendsProbe:
			a.err = dial.Probe(ctx, a.conn)
		case !a.isProbe:
			a.conn, a.err = s.dialPastSilence(ctx, addr, redialDelay)
			s.cfg.Dials.release(addr)
		}
		return a, a.err
	})
	return a
}

// dialPastSilence connects to addr, and dials again after each delay of silence. The caller holds a
// place in Config.Dials for the first dial.
func (s *Session) dialPastSilence(ctx context.Context, addr string, delay time.Duration) (*conn, error) {
	return dial.PastSilence(ctx, delay+s.dialer.ExtraTime(), func(ctx context.Context, i int) (*conn, error) {
		if i > 0 {
			if !s.cfg.Dials.tryAcquire(addr) {
				return nil, errors.New("too many dials at once")
			}
			defer s.cfg.Dials.release(addr)
		}
		return s.dial(ctx, addr, dialTimeout)
	}, (*conn).Close)
}

// finishAttempt records the result of an attempt, and reports whether its connection is ready for
// the worker's hello.
func (s *Session) finishAttempt(a *attempt) bool {
	if s.race.pending[a.addr] == a {
		delete(s.race.pending, a.addr)
	}
	switch {
	case mtls.Busy(a.err):
		delete(s.race.silentSince, a.addr)
		s.warnLimited(time.Now(), "node is busy with other workers: retrying", "node", a.addr)
		s.delayNextDial(a.addr, s.spread.recordBusy(true, time.Now()))
	case a.err != nil && !a.isProbe:
		s.warnLimited(time.Now(), "could not reach node", "node", a.addr, "error", errorText(a.err))
		s.warnIfAllAreSilent()
	case a.err != nil && s.conns[a.addr] == a.conn:
		s.conns.close(a.addr)
	case a.err == nil && !a.isProbe:
		s.conns.close(a.addr)
		s.conns[a.addr] = a.conn
		a.started = a.conn.dialed // A frozen node's silence is no slow answer.
	}
	if took := time.Since(a.started); a.err == nil && took > minAttemptDelay {
		s.recordSlowAnswer(took)
	}
	// Check the pins again, because the capability may have been reloaded during the attempt.
	isTrusted := a.err == nil && slices.Equal(a.conn.pins, s.Capability().Pins())
	if !isTrusted || s.conns[a.addr] != a.conn {
		return false
	}
	delete(s.race.silentSince, a.addr)
	// Forget any other pending dial to this address: its silence says nothing about this
	// connection.
	delete(s.race.pending, a.addr)
	return true
}

// handleFailedAttempt is called when the most recent attempt has failed. It returns the pause
// before the next attempt.
func (s *Session) handleFailedAttempt(a *attempt) time.Duration {
	if a.addr != s.route.leader || a.isProbe {
		return s.nextBackoff()
	}
	// Stop preferring this leader and ask again who leads. Followers keep naming a dead leader
	// until the election, and a busy leader may have been replaced.
	s.route.giveUpLeader(s.isSilent(a.addr))
	return s.helloPause()
}
