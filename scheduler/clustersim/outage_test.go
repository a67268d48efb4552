//go:build linux

package clustersim

import (
	"fmt"
	"slices"
	"time"

	"github.com/weirbuild/weir/fsm"
)

// leaseTTLs has the default time to live of a lease, by profile.
var leaseTTLs = map[string]time.Duration{"local": 4 * time.Second, "default": 15 * time.Second, "wan": 30 * time.Second}

// beginWorkerOutage cuts workers off for longer than their leases, which no storm lasts. Either the worker of a
// build with a concurrency key must end that build itself, or all workers return with late results.
func (s *stage) beginWorkerOutage(d *dice) {
	l := s.level.(*clusterLevel)
	hasKey := d.chance(0.5)
	spec := newSpec(s.beats(2), false)
	if hasKey {
		spec = newHangingSpec(true)
	}
	builder := s.awaitBuilder(l.submitSpec(spec))
	if builder == nil {
		return
	}
	cutOff := []*host{builder}
	if !hasKey {
		cutOff = []*host{l.workers[0].host, l.workers[1].host}
	}
	isCut := func(p packet) bool { return slices.Contains(cutOff, p.from) || slices.Contains(cutOff, p.to) }
	outage := s.disturb("long outage of "+namesOf(cutOff), &filter{matches: isCut, drops: true})
	outage.outlastsStorms = true
	s.count("worker-outages")
	ttl := leaseTTLs[s.profile.Name]
	s.after(max(3*ttl, workerUserTimeout)+d.upTo(ttl), outage.end)
	s.sleep(pick(d, ttl/2, 3*ttl/2, 5*ttl/2)) // each election of a storm would give the leases their whole time again
}

// awaitBuilder returns the host on which a job has started, or nil if the job was refused or has ended without a start.
func (s *stage) awaitBuilder(j *job) (builder *host) {
	for builder == nil && j.isOpen() {
		s.sleep(s.beats(0.2))
		builder = s.level.(*clusterLevel).builds.findBuilder(fmt.Sprint(j.id))
	}
	return builder
}

// interruptDeployment cuts the workers off while one at-most-once job runs, and just before others are granted. Either
// the jobs are cancelled, and the workers return while the leases last. Or they return once the first lease has ended.
func (s *stage) interruptDeployment(d *dice) {
	l := s.level.(*clusterLevel)
	submit := func(hasKey bool) *job {
		spec := newHangingSpec(hasKey)
		spec.AtMostOnce = true
		return l.submitSpec(spec)
	}
	first := submit(d.chance(0.8))
	if s.awaitBuilder(first) == nil {
		return
	}
	outage := s.cutOffWorkers()
	s.count("interrupted-deployments")
	jobs := []*job{first, submit(false), submit(true)}
	cancelAll := func() {
		for _, j := range jobs {
			l.cancelAfterSubmit(j, d.upTo(s.beats(2)))
		}
	}
	ttl := leaseTTLs[s.profile.Name]
	if d.chance(0.5) {
		cancelAll()
		s.runUntil(ttl, func() bool { return len(l.sessions) == 0 })
	} else {
		defer cancelAll()
		s.runUntil(3*ttl, func() bool { return s.hasLostLease(first) })
	}
	s.sleep(d.upTo(ttl / 4))
	outage.end()
	s.runUntil(3*ttl, func() bool { return !first.isOpen() })
}

func (s *stage) hasLostLease(j *job) (hasLost bool) {
	if leader := s.leader(); leader != nil {
		serverOf(leader.proc).Store().View(func(state *fsm.State) {
			stored, err := state.Job(j.id)
			hasLost = err == nil && !stored.Running()
		})
	}
	return hasLost
}

// deposeLeaderOfWorker replaces a leader whose disk hangs, while the worker of a build with a concurrency key
// reaches only that leader.
func (s *stage) deposeLeaderOfWorker(d *dice) {
	l := s.level.(*clusterLevel)
	j := l.submitSpec(newHangingSpec(true))
	defer l.cancelAfterSubmit(j, 0)
	builder, leader := s.awaitBuilder(j), s.leader()
	if builder == nil || leader == nil {
		return
	}
	s.count("deposed-leaders")
	s.separate(builder, s.machinesExcept(leader)...)
	// Only after a partition does the old leader never learn of the next term.
	pick(d, s.deposeByHandover, s.deposeByPartition, s.deposeByPartition, s.deposeByPartition, s.deposeByEarlyElection)(leader)
	s.sleep(pick(d, 2*s.contactLimit(), 3*leaseTTLs[s.profile.Name]))
	s.endFaults()
}

// separate drops all packets between a worker and some nodes.
func (s *stage) separate(worker *host, from ...*machine) *activeFault {
	nodes := hostsOf(from)
	return s.disturb("separate "+worker.name+" from "+namesOf(nodes), &filter{matches: bothWays([]*host{worker}, nodes), drops: true})
}

// deposeByHandover lets a leader learn of a term that it cannot store.
func (s *stage) deposeByHandover(leader *machine) { s.begin("handover-bad-disk", leader) }

// deposeByPartition cuts a leader off while Raft's main loop waits for the disk, so that Raft's state never changes.
func (s *stage) deposeByPartition(leader *machine) {
	s.begin("stall", leader)
	s.level.proposeProbe(leader.proc, func() {})
	s.cutOff(leader)
}

// deposeByEarlyElection makes a leader with a hung disk seem dead for a moment.
func (s *stage) deposeByEarlyElection(leader *machine) {
	s.begin("stall", leader)
	s.rejectBetween(leader, s.machinesExcept(leader)...)
	firewall := s.faults[len(s.faults)-1]
	isElecting := false
	s.onMessage = func(_ *machine, message string) { isElecting = isElecting || message == becomesCandidate }
	s.runUntil(s.beats(4), func() bool { return isElecting })
	firewall.end()
}
