//go:build linux

package clustersim

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
)

const (
	serviceLimit     = 30 * time.Second  // for a connected majority to serve; DESIGN.md promises it
	lateServiceLimit = 120 * time.Second // the same, in a history that may be late
	settleLimit      = 120 * time.Second // for every node to be ready, once all faults are over
)

// checkElection checks that only one node wins a term, and that this node is a voter.
func (p *process) checkElection(term uint64) {
	w, name := p.machine.w, p.host.name
	if other := w.leaders[term]; other != "" {
		w.report("two-leaders", "%s and %s won term %d", other, name, term)
	}
	w.leaders[term] = name
	node := p.node.Load()
	if !slices.ContainsFunc(node.Members(), func(m raftnode.Member) bool { return m.ID == node.ID() && m.Voter }) {
		w.report("non-voter-leads", "%s won term %d", name, term)
	}
}

// checkMayCampaign checks that a leader whose disk has failed leaves the next election to the others.
func (p *process) checkMayCampaign() {
	w := p.machine.w
	if since := time.Since(p.gaveUpWrite); since < w.beats(4) && p.life.Err() == nil {
		w.report("bad-disk-campaigns", "%s stands for election %v after it gave up a write", p.host.name, since)
	}
}

// checkInstalledSnapshot checks that each snapshot from a leader brings the node further.
func (p *process) checkInstalledSnapshot() {
	index := p.node.Load().Status().Snapshot.Index
	if index <= p.lastInstalled {
		p.machine.w.abort("snapshot-again", "%s installs a snapshot, and its newest still ends at entry %d", p.host.name, index)
	}
	p.lastInstalled = index
}

// checkEndOfLog checks that Raft has not forgotten an entry of the node's newest snapshot.
func (p *process) checkEndOfLog() {
	if s := p.node.Load().Status(); s.LastIndex < s.Snapshot.Index {
		p.machine.w.report("log-went-back", "%s has a snapshot of entry %d, but its log ends at entry %d", p.host.name, s.Snapshot.Index, s.LastIndex)
	}
}

// checkTerm checks that the node's term never goes back, not even in a restart. A stopping node is
// exempt: it no longer stores its term, and no longer answers.
func (p *process) checkTerm() {
	node := p.node.Load()
	if node == nil || p.life.Err() != nil {
		return
	}
	m := p.machine
	highest := m.term.Load()
	switch term := node.Status().Term; {
	case term > highest:
		m.term.CompareAndSwap(highest, term)
	case term > 0 && term < highest:
		m.w.report("term-went-back", "%s from %d to %d", m.name, highest, term)
	}
}

// commits reports whether a command that is proposed now gets committed soon.
func (w *world) commits() bool {
	isCommitted := false
	claimants := w.claimants()
	for _, m := range claimants {
		w.level.proposeProbe(m.proc, func() { w.after(0, func() { isCommitted = true }) })
	}
	return len(claimants) > 0 && w.runUntil(w.beats(2), func() bool { return isCommitted })
}

// awaitService demands service if the sound machines can elect a leader. It returns false if they cannot.
func (w *world) awaitService(sound []*machine) bool {
	able, unable := time.Now(), time.Now()
	for isServed := w.level.demandService(sound); !isServed(); {
		if canElect(sound) {
			able = time.Now()
		} else {
			unable = time.Now()
		}
		if time.Since(able) > w.beats(6) {
			return false
		}
		w.checkOutage(time.Since(unable))
		w.sleep(w.beats(0.2))
	}
	return true
}

// checkOutage judges for how long a connected majority has not served.
func (w *world) checkOutage(lasted time.Duration) {
	switch {
	case lasted <= serviceLimit:
	case !w.mayBeLate || lasted > lateServiceLimit:
		w.abort("no-service", "for %v, although a majority is connected; %s", lasted.Truncate(time.Second), w.describeNodes())
	case !w.isLate:
		w.isLate = true
		w.printLine(fmt.Sprintf("%sno service for %v; %s", lateMark, serviceLimit, w.describeNodes()))
	}
}

// canElect reports whether Raft's rules let these machines elect a leader on their own. One of them
// must be a voter in its own latest configuration. A majority of that configuration must be among
// them, with logs that are no newer.
func canElect(group []*machine) bool {
	statuses := map[string]*pb.NodeStatus{}
	for _, m := range group {
		if m.node() != nil {
			s, err := raftnode.NewMembershipServer(m.node()).Status(context.Background(), nil)
			must(err)
			statuses[s.NodeId] = s
		}
	}
	logEnd := func(s *pb.NodeStatus) raftnode.LogEnd { return raftnode.LogEnd{Term: s.LastTerm, Index: s.LastIndex} }
	for _, candidate := range statuses {
		voters, votes, isVoter := 0, 0, false
		for _, member := range candidate.Members {
			if member.Suffrage != "voter" {
				continue
			}
			voters++
			isVoter = isVoter || member.NodeId == candidate.NodeId
			if s := statuses[member.NodeId]; s != nil && !logEnd(s).After(logEnd(candidate)) {
				votes++
			}
		}
		if isVoter && 2*votes > voters {
			return true
		}
	}
	return false
}

// settle ends all faults. Then all nodes must be ready, with the same state and the same members.
func (w *world) settle() {
	w.say("all faults end")
	for _, f := range w.faults {
		f.end()
	}
	w.startAll()
	w.isIdle = false
	w.sleep(w.beats(4)) // a deposed leader is still ready
	w.awaitAllReady()
	w.level.verifyEnd()
	w.await("members-differ", settleLimit, func() string {
		w.resetRemovedNodes()
		var lists []string
		for _, m := range w.running() {
			lists = append(lists, describeMembers(m.node().Members()))
		}
		if len(slices.Compact(lists)) > 1 {
			return "the nodes list different members"
		}
		return ""
	})
}

// awaitAllReady waits until all nodes are ready members.
func (w *world) awaitAllReady() {
	w.await("not-ready", settleLimit, func() string {
		w.startAll()
		w.resetRemovedNodes()
		leader := w.leader()
		if leader == nil {
			return "there is no leader"
		}
		for _, m := range w.machines {
			if !leader.listsMember(m) {
				return m.name + " is not a member"
			}
			if s := m.node().Status(); !s.Ready {
				return fmt.Sprintf("%s says %q", m.name, s.Why)
			}
		}
		return ""
	})
}

// resetRemovedNodes brings back the nodes that an operator has removed, as that operator would.
func (w *world) resetRemovedNodes() {
	for _, m := range w.machines {
		leader := w.leader()
		if !m.mayBeRemoved || m.node() == nil || leader == nil || leader.listsMember(m) {
			continue
		}
		// A later commit shows that the removal is committed too.
		if w.commits() && w.leader() == leader {
			m.wipe()
			m.start()
		}
	}
}

func (m *machine) listsMember(other *machine) bool {
	return other.node() != nil && slices.ContainsFunc(m.node().Members(), func(member raftnode.Member) bool {
		return member.ID == other.node().ID()
	})
}
