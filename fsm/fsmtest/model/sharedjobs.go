package model

import (
	"fmt"
	"maps"
	"slices"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

const (
	noAccess   = pb.JobAccess_JOB_ACCESS_UNSPECIFIED
	keptAccess = pb.JobAccess_JOB_ACCESS_KEPT_DIRECTORIES
)

func (m *Model) shareJobs(c *pb.ShareJobs) fsm.Result {
	owner := c.GetClient()
	viewers := slices.Sorted(slices.Values(c.GetViewers()))
	switch {
	case !m.clients[owner]:
		return refuse(fsm.NotFound)
	case c.GetAccess() > keptAccess || len(viewers) == 0:
		return refuse(fsm.Invalid)
	}
	for _, viewer := range viewers {
		if !m.clients[viewer] {
			return refuse(fsm.NotFound)
		}
		if viewer == owner {
			return refuse(fsm.Invalid)
		}
	}
	isRepeat := true
	for _, viewer := range viewers {
		if m.shared[[2]string{owner, viewer}] != c.GetAccess() {
			isRepeat = false
			m.setAccess(owner, viewer, c.GetAccess())
		}
	}
	return fsm.Result{Repeat: isRepeat}
}

func (m *Model) setAccess(owner, viewer string, access pb.JobAccess) {
	m.shared[[2]string{owner, viewer}] = access
	m.emitEvent(fsm.Event{Kind: fsm.ClientChanged, Client: viewer})
	m.cancelJobsWithoutAccess(viewer)
}

func (m *Model) dropSharing(removed string) {
	maps.DeleteFunc(m.shared, func(pair [2]string, _ pb.JobAccess) bool { return pair[1] == removed })
	m.cancelJobsWithoutAccess(removed)
	for _, viewer := range slices.Sorted(maps.Keys(m.clients)) {
		if m.shared[[2]string{removed, viewer}] != noAccess {
			m.setAccess(removed, viewer, noAccess)
		}
	}
}

func (m *Model) cancelJobsWithoutAccess(viewer string) {
	unfinished := m.jobsWhere(func(j *fsm.Job) bool { return j.Client == viewer && j.State != finished })
	for _, j := range slices.Backward(unfinished) {
		if why := m.explainLackingRight(viewer, j.SharedUse); why != "" {
			m.cancelJob(&pb.CancelJob{Job: uint64(j.ID), Reason: why})
		}
	}
}

// explainLackingRight returns the reason for cancelling a job of viewer that uses other clients'
// jobs as use describes. It returns "" if viewer has all the access that the job needs.
func (m *Model) explainLackingRight(viewer string, use *pb.SharedUse) string {
	for i, owner := range append([]string{use.GetSourceOf()}, use.GetInputsOf()...) {
		switch access := m.shared[[2]string{owner, viewer}]; {
		case owner == "":
		case access == noAccess:
			return fmt.Sprintf("client %s no longer shares its jobs with %s", owner, viewer)
		case i == 0 && use.GetCopiesKept() && access != keptAccess:
			return fmt.Sprintf("client %s no longer shares its kept directories with %s", owner, viewer)
		}
	}
	return ""
}

func (m *Model) listSharedWith(viewer string) (list []fsm.SharedJobs) {
	for _, owner := range slices.Sorted(maps.Keys(m.clients)) {
		if access := m.shared[[2]string{owner, viewer}]; access != noAccess {
			list = append(list, fsm.SharedJobs{Client: owner, Access: access})
		}
	}
	return list
}
