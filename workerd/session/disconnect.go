package session

import (
	"errors"
	"time"

	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// handleDisconnect updates the route after a session has ended or a hello has failed. It returns the pause
// before the next attempt, or an error if the worker should give up.
func (s *Session) handleDisconnect(st dialTarget, err error) (time.Duration, error) {
	now := time.Now()
	wasNamedLeader := st.addr == s.route.leader
	// Keep the leader's address only if it was merely busy, because it is then worth trying again.
	if wasNamedLeader && client.Reason(err) != reason.Busy {
		s.route.leader = ""
		s.route.preferred = ""
	}
	refused, isRefused := errors.AsType[*RefusedError](err)
	ended, hasEnded := errors.AsType[*endedError](err)
	elsewhere, isRedirect := errors.AsType[*redirectError](err)
	switch {
	case isRefused:
		return 0, refused
	case hasEnded && client.Reason(ended.err) == reason.Unauthenticated:
		// The node had accepted the worker, so the capability must have been revoked since. That also
		// ended the leases, and no other node's answer can change it.
		return 0, &RefusedError{Reason: reason.Unauthenticated, Err: errors.New(errorText(ended.err))}
	case hasEnded:
		return s.handleSessionEnd(st, ended, now), nil
	case client.Reason(err) == reason.Busy:
		s.warnLimited(now, "node is busy with other workers: retrying", "node", st.addr)
		return s.delayNextDial(st.addr, s.spread.recordBusy(false, now)), nil
	case isRedirect:
		// Follow a redirect at once, unless it came from the supposed leader. That way, nodes that
		// name each other as leader do not cause a busy loop.
		if s.followRedirect(st, elsewhere, now) && !wasNamedLeader {
			return 0, nil
		}
		return s.helloPause(), nil
	case s.isAwaitingSetup(err):
		s.warnLimited(now, "the cluster does not accept this worker yet: waiting for weir setup finish", "node", st.addr, "error", errorText(err))
		return jitter(fatalBackoff), nil
	}
	return s.handleRefusal(st, err, now)
}

// handleSessionEnd records the end of a session, and returns the pause before the first attempt.
func (s *Session) handleSessionEnd(st dialTarget, e *endedError, now time.Time) time.Duration {
	s.fatal.reset()
	s.backoff = backoff{started: now, limit: s.backoff.limit}
	s.logLimiter = logLimiter{}
	s.metrics.lost.WithLabelValues(e.metricLabel()).Inc()
	s.route.recordLost(st.addr)
	elsewhere, isRedirect := errors.AsType[*redirectError](e)
	switch {
	case isRedirect:
		s.followRedirect(dialTarget{addr: st.addr}, elsewhere, now)
	case errors.Is(e, errRenewed):
		s.log.Info("reconnecting with the reloaded capability or changed features")
		s.conns.close(st.addr) // The reloaded capability may trust different CAs, so make a new handshake.
		isFormerBalancer := st.isBalancer && !s.isBalancer(st.addr)
		if !isFormerBalancer {
			s.route.preferred = st.addr
		}
		return 0
	case errors.Is(e, errDirect):
		s.log.Info("leader is reachable directly again: reconnecting", "leader", st.leader)
		s.route.leader = st.leader
		return 0
	default:
		s.log.Warn("lost session: looking for the leader while running jobs continue", "node", st.addr, "error", errorText(e.err))
		s.conns.close(st.addr)
	}
	if s.isBalancer(st.addr) {
		s.route.preferred = st.addr
	}
	// All workers may be reconnecting now. To spread the load, this worker uses only its open spare
	// connections at first, and makes no new handshake before a randomly chosen time.
	s.spread.end = now.Add(s.spread.window)
	s.spread.lost = st.addr
	s.delayNextDial("", s.spread.window/earlyTurnShare)
	pause := s.firstPause()
	if s.route.leader == "" {
		return max(pause, s.nextBackoff())
	}
	return pause
}

// followRedirect records the addresses in a redirect. If the leader that it names is worth trying,
// followRedirect makes that the next address, and returns true.
func (s *Session) followRedirect(st dialTarget, to *redirectError, now time.Time) bool {
	s.metrics.redirects.Inc()
	if s.logLimiter.allowMessage("redirect "+st.addr+to.leader+to.why, now) {
		s.log.Info("redirected", "by", st.addr, "leader", to.leader, "why", to.why)
	}
	s.route.addAddresses(to.addresses)
	if to.leader == "" { // The cluster has no leader, so earlier refusals are not final. Count them from zero again.
		s.fatal.reset()
		return false
	}
	// The named leader may be dead if it is the node that the worker has just lost. Asking other
	// nodes again is then better than waiting until the worker may dial it.
	mayBeGone := to.leader == s.spread.lost && now.Before(s.spread.turn)
	if st.relay || to.leader == st.addr || mayBeGone {
		return false
	}
	s.route.leader = to.leader
	s.route.preferred = st.addr
	s.spread.recordLeader(to.leader)
	return true
}

// handleRefusal handles an answer that is neither a welcome nor a redirect. Its results are those of handleDisconnect.
func (s *Session) handleRefusal(st dialTarget, err error, now time.Time) (time.Duration, error) {
	v := classifyError(err)
	if v != classFatal {
		s.fatal.reset()
	}
	switch v {
	case classFatal:
		s.warnLimited(now, "node refused this worker", "node", st.addr, "error", errorText(err))
		if s.fatal.recordAndCheckLimit(now) {
			return 0, &RefusedError{Reason: reasonOf(err), Err: errors.New(errorText(err))}
		}
		return jitter(fatalBackoff), nil
	case classPersistent:
		s.refusals++
		s.warnLimited(now, "cluster does not admit this worker: retrying", "node", st.addr, "error", errorText(err))
		if client.Reason(err) == reason.Fenced {
			s.stopAll(errorText(err))
		}
		return refusalBackoff(s.refusals), nil
	}
	s.warnLimited(now, "could not start a session", "node", st.addr, "relay", st.relay, "error", errorText(err))
	return s.helloPause(), nil
}

// stopAll fences all running attempts: the cluster has said that their leases are over.
func (s *Session) stopAll(why string) {
	var stops []*pb.Stop
	for _, r := range s.host.Running() {
		stops = append(stops, &pb.Stop{Lease: r.Lease, Reason: pb.StopReason_STOP_FENCED, Message: why})
	}
	if len(stops) > 0 {
		s.host.Stops(stops)
	}
}
