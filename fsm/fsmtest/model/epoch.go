package model

import "github.com/weirbuild/weir/fsm"

// bumpEpoch starts a new lease epoch. Later leases are then numbered higher than the lost lease
// above or, if above is 0, higher than all earlier leases.
func (m *Model) bumpEpoch(above uint64) fsm.Result {
	next := m.epoch + 1
	if above != 0 && m.level >= fsm.EpochLevel {
		if above <= m.epoch<<44+m.lastLease {
			return fsm.Result{Repeat: true}
		}
		if max(next, above>>44+1)*3600_000 > uint64(m.now) {
			return refuse(fsm.Refused)
		}
		next = above>>44 + 1
	}
	m.epoch = next
	m.lastLease = 0
	m.endWaitingAtMostOnce()
	return fsm.Result{}
}

func (m *Model) noteBegun(leases []uint64) {
	for _, w := range m.workers {
		for _, j := range m.jobsRunningOn(w) {
			for _, id := range leases {
				if uint64(j.Lease) == id {
					w.Begun = max(w.Begun, j.Lease)
				}
			}
		}
	}
}
