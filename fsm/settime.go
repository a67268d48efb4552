package fsm

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/pb"
)

// setTime sets the state's time back after it has run ahead of the clocks. No other command
// does that. Commands from before have an older time epoch, and no longer move the time.
//
// Recorded times after the new time become the new time. Charges, fair start times and
// back-offs keep their distance from now, so the queue and its waits stay as they are.
func (s *State) setTime(c *pb.SetTime) Result {
	to := c.GetToMs()
	if to <= 0 || to >= s.now {
		return refuse(Invalid, "set the time to %d ms: it is now %d ms and can only be set back", to, s.now)
	}
	t := timeChange{to: to, by: s.now - to}
	next := s.Clone()
	next.turnOperators(t)
	next.turnJobs(t)
	next.turnBackups(t)
	next, err := next.rebuild()
	if err != nil {
		return refuse(Refused, "set the time back: %v", err)
	}
	next.now, next.timeEpoch = to, s.timeEpoch+1
	next.keysFrom = min(max(s.keysFrom, s.now-KeyWindow), to)
	next.batch, next.events, next.told, next.untold, next.holders = s.batch, s.events, s.told, s.untold, s.holders
	*s = *next
	s.emit(Event{Kind: TimeSet, Message: fmt.Sprintf("back by %v", millis(t.by))})
	return Result{}
}

// timeChange says how the times in the records change.
type timeChange struct{ to, by int64 }

// past changes times of past events.
func (t timeChange) past(times ...*int64) {
	for _, at := range times {
		*at = min(*at, t.to)
	}
}

// far changes times that keep their distance from now; 0 means none.
func (t timeChange) far(times ...*int64) {
	for _, at := range times {
		if *at > 0 {
			*at = max(*at-t.by, 1)
		}
	}
}

func (t timeChange) pause(p *Pause) *Pause {
	if p == nil {
		return nil
	}
	return &Pause{Since: min(p.Since, t.to), Reason: p.Reason}
}

func (t timeChange) hour(u *urgentHour) *urgentHour {
	if u == nil {
		return nil
	}
	next := new(urgentHour)
	for _, m := range u.minutes {
		m.minute = min(m.minute, t.to/urgentMinute)
		if n := len(next.minutes); n > 0 && next.minutes[n-1].minute == m.minute {
			next.minutes[n-1].jobs += m.jobs
		} else {
			next.minutes = append(next.minutes, m)
		}
	}
	return next
}

// turnOperators changes the records of pools, clients, capabilities and workers. It does not
// update the indexes.
func (s *State) turnOperators(t timeChange) {
	for _, old := range slices.Collect(s.pools.values()) {
		p := *old
		t.past(&p.Created)
		p.Pause, p.hour = t.pause(p.Pause), t.hour(p.hour)
		s.pools.set(p.Name, &p)
	}
	for _, old := range slices.Collect(s.clients.values()) {
		c := *old
		t.past(&c.Created)
		s.clients.set(c.Name, &c)
	}
	for _, old := range slices.Collect(s.shares.all()) {
		h := *old
		t.far(&h.Next, &h.Used)
		t.past(&h.UrgentSince)
		h.Hour = t.hour(h.Hour)
		s.shares.set(&h)
	}
	for _, old := range slices.Collect(s.caps.values()) {
		c := *old
		t.past(&c.Created, &c.Revoked)
		s.caps.set(c.number, &c)
	}
	for _, old := range slices.Collect(s.workers.all()) {
		w := *old
		t.past(&w.FirstSeen)
		w.Pause = t.pause(w.Pause)
		s.workers.set(&w)
	}
	for _, old := range slices.Collect(s.changes.values()) {
		if old.GetAtMs() > t.to {
			c := proto.CloneOf(old)
			c.AtMs = t.to
			s.changes.set(c.Number, c)
		}
	}
}

// turnJobs changes the records of jobs, hints, measurements and request keys. A request key is
// remembered until a repeat would be refused as too old, whatever the client's clock says.
func (s *State) turnJobs(t timeChange) {
	for _, old := range slices.Collect(s.jobs.values()) {
		if old.Settled == 0 || old.Settled > t.to {
			s.jobs.set(old.ID, t.job(old))
		}
	}
	for _, old := range slices.Collect(s.hints.all()) {
		h := *old
		t.past(&h.Used)
		s.hints.set(&h)
	}
	for _, old := range slices.Collect(s.costs.all()) {
		c := *old
		t.past(&c.Used)
		s.costs.set(&c)
	}
	for _, old := range slices.Collect(s.keys.sorted()) {
		k := *old
		k.made = min(k.made, t.to+MaxKeySkew)
		s.keys.del(old)
		s.keys.add(&k)
	}
}

func (t timeChange) job(old *Job) *Job {
	j, submission := cloneDeep(old), *old.Submission
	j.Submission = &submission
	t.past(&j.Submitted, &j.Settled)
	t.far(&j.FairStart, &j.ChargedTo, &j.NotBefore)
	for i := range j.Attempts {
		t.past(&j.Attempts[i].Started, &j.Attempts[i].Ended)
	}
	return j
}
