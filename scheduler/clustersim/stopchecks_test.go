//go:build linux

package clustersim

import (
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/fsm"
)

// workerSession is what a worker's log shows of its session. A worker gives a session up after about three
// heartbeats without an acknowledgement, so one that lasts longer is in contact with a leader that renews its leases.
type workerSession struct {
	begun    time.Time
	term     uint64
	outdated time.Time // when a leader of a later term was first seen; zero: never
}

// sessionEndMessages begin the messages that a worker logs when its session ends.
var sessionEndMessages = []string{"lost session", "redirected", "reconnecting with", "leader is reachable directly"}

// contactLimit is five of a worker's heartbeats.
func (w *world) contactLimit() time.Duration {
	return min(max(leaseTTLs[w.profile.Name], w.longestTTL), 15*time.Second)
}

// cancelGrace is how long a hanging build runs on after its cancellation.
func (s settings) cancelGrace() time.Duration {
	return min(leaseTTLs[s.profile.Name], 15*time.Second) / 2
}

func findLogValue(args []any, name string) any { return args[slices.Index(args, any(name))+1] }

// observeWorker follows the log of a worker's process. Only the director calls it.
func (l *clusterLevel) observeWorker(proc *endpoint, message string, args []any) {
	switch {
	case message == "connected":
		l.sessions[proc] = &workerSession{begun: time.Now(), term: findLogValue(args, "term").(uint64)}
	case slices.ContainsFunc(sessionEndMessages, func(prefix string) bool { return strings.HasPrefix(message, prefix) }):
		delete(l.sessions, proc)
	case strings.HasPrefix(message, "storing the artifacts of an ended attempt"):
		l.w.count("late-deliveries")
		l.visits.changeVisit(findLogValue(args, "lease").(uint64), func(v *visit) { v.isDeliveredLate = true })
	case message == "job granted":
		l.checkGrant(proc, fsm.LeaseID(findLogValue(args, "lease").(uint64)))
	}
}

// checkGrant checks that a grant's job was not cancelled before the worker's hello. A later cancellation may
// have crossed the grant.
func (l *clusterLevel) checkGrant(proc *endpoint, lease fsm.LeaseID) {
	due, isDue := l.stopsDue[lease]
	if session := l.sessions[proc]; isDue && session != nil && session.begun.Sub(due) > helloLimit {
		l.w.report("cancelled-grant", "%s gets lease %d, %v after its cancellation", proc.host.name, lease, time.Since(due))
	}
}

// inspectStops checks that cancelled and fenced builds stop once their workers are in contact with a leader.
func (l *clusterLevel) inspectStops(state *fsm.State) {
	for j := range state.Leases(poolName) {
		if j.Cancel != nil {
			l.noteStopDue(j.Lease)
		}
	}
	for _, b := range l.builds.listRunningBuilds() {
		lease, limit := fsm.LeaseID(b.task.Lease), l.w.contactLimit()
		j, a, isKnown := state.Attempt(lease)
		if !isKnown || (a.Outcome == nil && j.Cancel == nil) {
			continue
		}
		l.noteStopDue(lease)
		if j.Cancel != nil {
			limit += l.w.cancelGrace()
		}
		session, overdue := l.findLiveSession(b.on), time.Since(l.stopsDue[lease])
		if session != nil && min(overdue, time.Since(session.begun)) > limit {
			l.w.report("not-stopped", "job %v runs on %s, %v after lease %d was cancelled or ended", j.ID, b.on.host.name, overdue, lease)
		}
	}
}

func (l *clusterLevel) noteStopDue(lease fsm.LeaseID) {
	if _, isNoted := l.stopsDue[lease]; !isNoted {
		l.stopsDue[lease] = time.Now()
		l.w.count("stops")
	}
}

// findLiveSession returns nil unless a worker's process runs, and has a session.
func (l *clusterLevel) findLiveSession(proc *endpoint) *workerSession {
	if proc.isDead() || proc.frozen.isShut() {
		return nil
	}
	return l.sessions[proc]
}

// inspectSessions checks that no leader before the given term keeps a session alive.
func (l *clusterLevel) inspectSessions(term uint64) {
	if l.isClosing { // after a restore or a recovery, terms are not comparable
		return
	}
	for proc := range l.sessions {
		switch session := l.findLiveSession(proc); {
		case session == nil || session.term >= term:
		case session.outdated.IsZero():
			session.outdated = time.Now()
		case time.Since(session.outdated) > l.w.profile.Election+l.w.contactLimit():
			l.w.report("deposed-leader-renews", "%s has a session of term %d, %v after that term", proc.host.name, session.term, time.Since(session.outdated))
		}
	}
}
