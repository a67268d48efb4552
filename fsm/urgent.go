package fsm

import (
	"fmt"
	"time"

	"github.com/weirbuild/weir/proto/pb"
)

// A client's urgent jobs are counted per minute. A minute's jobs count until the end of that minute
// is an hour ago, so no period of an hour ever has more jobs than the limit.
//
// Jobs from before ConcurrencyLevel are instead counted in a fixed hour that begins with the first
// job. Share.UrgentSince and Share.Urgents hold that count.
const (
	urgentWindow  = 3600 * 1000 // ms
	urgentMinute  = 60 * 1000   // ms
	urgentMinutes = urgentWindow/urgentMinute + 1
)

// urgentHour counts the urgent jobs of the last hour. It is immutable.
type urgentHour struct{ minutes []minuteCount }

type minuteCount struct{ minute, jobs int64 }

// recentMinutes returns the minutes that still count, the oldest first.
func (u *urgentHour) recentMinutes(now int64) []minuteCount {
	if u == nil {
		return nil
	}
	for i, m := range u.minutes {
		if m.minute > now/urgentMinute-urgentMinutes {
			return u.minutes[i:]
		}
	}
	return nil
}

// withJobsAdded returns a copy with n more jobs in the current minute.
func (u *urgentHour) withJobsAdded(now, n int64) *urgentHour {
	minute := now / urgentMinute
	next := append([]minuteCount(nil), u.recentMinutes(now)...)
	if len(next) > 0 && next[len(next)-1].minute == minute {
		next[len(next)-1].jobs += n
	} else {
		next = append(next, minuteCount{minute, n})
	}
	return &urgentHour{next}
}

// checkUrgentLimit refuses an urgent job that exceeds the pool's limit per client.
func (s *Share) checkUrgentLimit(now int64, j *Job, limit int64, sliding bool) *Refusal {
	if !j.Urgent || limit == 0 || s == nil {
		return nil
	}
	n, since := s.urgentsInFixedHour(now)
	again := since + urgentWindow
	if sliding {
		recent := s.Hour.recentMinutes(now)
		for _, m := range recent {
			n += m.jobs
		}
		if len(recent) > 0 {
			again = (recent[0].minute + urgentMinutes) * urgentMinute
		}
	}
	if n < limit {
		return nil
	}
	return refusal(Full,
		"client %s has submitted %d urgent jobs to pool %s in the last hour, its limit; "+
			"submit this job as not urgent, try again in %v, or ask an operator to raise --max-urgent-per-hour",
		j.Client, n, j.Pool, time.Duration(again-now)*time.Millisecond)
}

// checkUrgentLimit refuses an urgent job that exceeds the pool's limit for all clients together.
func (p *Pool) checkUrgentLimit(now int64, j *Job) *Refusal {
	limit := p.Limits().MaxUrgentPerHourTotal
	recent := p.hour.recentMinutes(now)
	if !j.Urgent || limit == 0 || len(recent) == 0 {
		return nil
	}
	n := int64(0)
	for _, m := range recent {
		n += m.jobs
	}
	if n < limit {
		return nil
	}
	again := (recent[0].minute+urgentMinutes)*urgentMinute - now
	return refusal(Full,
		"pool %[2]s has received %[1]d urgent jobs in the last hour, its limit; "+
			"submit this job as not urgent, try again in %[3]v, or ask an operator to raise --max-urgent-per-hour-total",
		n, p.Name, time.Duration(again)*time.Millisecond)
}

// urgentsInFixedHour returns the number of urgent jobs in the hour that began with the first of
// them, and when it began.
func (s *Share) urgentsInFixedHour(now int64) (n, since int64) {
	if s == nil || s.Urgents == 0 || now-s.UrgentSince >= urgentWindow {
		return 0, now
	}
	return s.Urgents, s.UrgentSince
}

// countUrgent counts an urgent job if there is a limit.
func (s *State) countUrgent(j *Job, p *Pool, client *Client, sliding bool) {
	if j.Urgent && p.Limits().MaxUrgentPerHourTotal != 0 {
		p := s.changePool(j.Pool)
		p.hour = p.hour.withJobsAdded(s.now, 1)
	}
	if !j.Urgent || client.limitsIn(p).MaxUrgentPerHour == 0 {
		return
	}
	h := s.changeShare(j.Pool, j.Client)
	n, since := h.urgentsInFixedHour(s.now)
	if !sliding {
		h.Urgents = n + 1
		h.UrgentSince = since
		return
	}
	h.Hour = h.Hour.withJobsAdded(s.now, n+1) // n carries over the jobs that were counted in the fixed hour
	h.Urgents = 0
	h.UrgentSince = 0
}

func (u *urgentHour) minutesPB() []*pb.UrgentMinute {
	if u == nil {
		return nil
	}
	out := make([]*pb.UrgentMinute, len(u.minutes))
	for i, m := range u.minutes {
		out[i] = &pb.UrgentMinute{Minute: m.minute, Jobs: m.jobs}
	}
	return out
}

func hourOf(minutes []*pb.UrgentMinute) *urgentHour {
	if len(minutes) == 0 {
		return nil
	}
	u := new(urgentHour)
	for _, m := range minutes {
		u.minutes = append(u.minutes, minuteCount{m.GetMinute(), m.GetJobs()})
	}
	return u
}

func (u *urgentHour) validate(what string) error {
	if u == nil {
		return nil
	}
	if len(u.minutes) > urgentMinutes {
		return fmt.Errorf("%s: %d minutes of urgent jobs; at most %d", what, len(u.minutes), urgentMinutes)
	}
	for i, m := range u.minutes {
		isInRange := m.jobs >= 1 && m.minute >= 0 && m.minute <= maxTime
		isOutOfOrder := i > 0 && u.minutes[i-1].minute >= m.minute
		if !isInRange || isOutOfOrder {
			return fmt.Errorf("%s: a minute of urgent jobs is wrong or out of order", what)
		}
	}
	return nil
}
