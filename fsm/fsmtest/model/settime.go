package model

import (
	"fmt"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// setTime sets the time back. Past events after the new time move to the new time. Charges, fair
// start times and back-offs keep their distance from now.
func (m *Model) setTime(c *pb.SetTime) fsm.Result {
	to := c.GetToMs()
	by := m.now - c.GetToMs()
	if to <= 0 || by <= 0 {
		return refuse(fsm.Invalid)
	}
	past := func(times ...*int64) {
		for _, at := range times {
			*at = min(*at, to)
		}
	}
	all := func(times []int64) {
		for i := range times {
			past(&times[i])
		}
	}
	if m.backup != nil {
		past(&m.backup.SavedMs)
	}
	past(&m.staged.at)
	m.keysFrom = min(max(m.keysFrom, m.now-fsm.KeyWindow), to)
	for _, k := range m.keys {
		k.made = min(k.made, to+fsm.MaxKeySkew)
	}
	for _, p := range m.pools {
		past(&p.created)
		all(p.urgents)
		if p.pause != nil {
			p.pause = &fsm.Pause{Since: min(p.pause.Since, to), Reason: p.pause.Reason}
		}
	}
	for _, u := range m.urgents {
		all(u.fixed)
		all(u.sliding)
	}
	for id, u := range m.hints {
		past(&u.at)
		for i := range u.ended {
			past(&u.ended[i].Used)
		}
		m.hints[id] = u
	}
	for _, a := range m.costs {
		past(&a.used)
	}
	for _, c := range m.caps {
		past(&c.Created, &c.Revoked, &c.Used)
	}
	past(&m.usesSince)
	for _, l := range m.logins {
		l.ExpiresMs -= by
	}
	for _, w := range m.workers {
		past(&w.FirstSeen)
		if w.Pause != nil {
			w.Pause = &fsm.Pause{Since: min(w.Pause.Since, to), Reason: w.Pause.Reason}
		}
	}
	for share := range m.next {
		m.next[share] -= by
	}
	for share := range m.used {
		m.used[share] -= by
	}
	for _, j := range m.jobsWhere(func(j *fsm.Job) bool { return j.State != finished || j.Settled > to }) {
		if _, charged := m.ends[j.ID]; charged {
			m.ends[j.ID] -= by
		}
		past(&j.Submitted, &j.Settled)
		j.FairStart -= by
		if j.State == backoff && !isAwaiting(j) {
			j.NotBefore -= by
		}
		for i := range j.Attempts {
			past(&j.Attempts[i].Started, &j.Attempts[i].Ended)
		}
	}
	m.now = to
	m.timeEpoch++
	m.emitEvent(fsm.Event{Kind: fsm.TimeSet, Message: fmt.Sprintf("back by %v", time.Duration(by)*time.Millisecond)})
	return fsm.Result{}
}
