//go:build linux

package clustersim

import (
	"slices"
	"time"

	"github.com/weirbuild/weir/raftnode"
)

// stallSeveralDisks hangs the disks of all nodes, or of all but one, as when they share their storage. No
// majority can then store a command, so none may be committed.
func stallSeveralDisks(f *activeFault) func() {
	w := f.w
	spared := pick(f.dice, nil, f.target, w.leader(), w.leader())
	stalled := slices.DeleteFunc(slices.Clone(w.machines), func(m *machine) bool { return m == spared })
	f.title = f.kind.name + " " + namesOf(hostsOf(stalled))
	var resumes []func()
	for _, m := range stalled {
		resumes = append(resumes, m.disk.stalled.shut())
	}
	for _, m := range w.claimants() {
		node := m.node()
		if !hasMajorityAmong(node.Members(), stalled) {
			continue
		}
		w.count("stalled-majorities")
		w.level.proposeProbe(m.proc, func() {
			w.after(0, func() {
				if f.ended.IsZero() && hasMajorityAmong(node.Members(), stalled) {
					w.report("committed-unstored", "%s commits a command, although most voters' disks have hung for %v", m.name, time.Since(f.begun))
				}
			})
		})
	}
	return func() {
		for _, resume := range resumes {
			resume()
		}
	}
}

// storeDeadline is the default of raftnode.Config.StoreDeadline.
const storeDeadline = 2 * time.Second

// outlastStoreDeadline hangs several disks for so long that their writes miss the deadline, as few faults of a storm do.
func (s *stage) outlastStoreDeadline(d *dice) {
	fault := s.beginFault(findFaultKind("stall-many"), s.requireCommit(), d)
	s.sleep(d.between(5*storeDeadline/4, 4*storeDeadline))
	fault.end()
}

// hasMajorityAmong reports whether most voters run on some machines.
func hasMajorityAmong(members []raftnode.Member, machines []*machine) bool {
	voters, among := 0, 0
	for _, member := range members {
		if !member.Voter {
			continue
		}
		voters++
		if slices.ContainsFunc(machines, func(m *machine) bool { return m.name == member.Name }) {
			among++
		}
	}
	return 2*among > voters
}
