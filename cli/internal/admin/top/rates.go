package top

import (
	"time"

	"github.com/weirbuild/weir/proto/pb"
)

// rateWindow is the time over which events are counted.
const rateWindow = time.Minute

// Rate is in jobs per minute.
type Rate struct{ Started, Ended, Failed float64 }

// eventCounts holds the events of the last window, by pool and second.
type eventCounts struct {
	begun   time.Time
	seconds map[string][]secondCounts
}

type secondCounts struct {
	at                     int64 // in seconds since the epoch
	started, ended, failed int
}

func newEventCounts(now time.Time) *eventCounts {
	return &eventCounts{begun: now, seconds: map[string][]secondCounts{}}
}

func (c *eventCounts) countEvent(now time.Time, e *pb.Event) {
	if c == nil {
		return
	}
	list := c.seconds[e.Pool]
	if len(list) == 0 || list[len(list)-1].at != now.Unix() {
		for len(list) > 0 && list[0].at <= now.Add(-rateWindow).Unix() {
			list = list[1:]
		}
		list = append(list, secondCounts{at: now.Unix()})
	}
	s := &list[len(list)-1]
	switch e.Kind {
	case "job-started":
		s.started++
	case "job-ended":
		s.ended++
		if e.Outcome != pb.OutcomeKind_OUTCOME_SUCCEEDED && e.Outcome != pb.OutcomeKind_OUTCOME_CANCELLED {
			s.failed++
		}
	}
	c.seconds[e.Pool] = list
}

// perMinute returns the rates by pool, or nil if they are unknown.
func (c *eventCounts) perMinute(now time.Time) map[string]Rate {
	if c == nil {
		return nil
	}
	span := max(min(now.Sub(c.begun), rateWindow), time.Second)
	scale := float64(time.Minute) / float64(span)
	rates := map[string]Rate{}
	for pool, list := range c.seconds {
		var r Rate
		for _, s := range list {
			if s.at <= now.Add(-rateWindow).Unix() {
				continue
			}
			r.Started += float64(s.started) * scale
			r.Ended += float64(s.ended) * scale
			r.Failed += float64(s.failed) * scale
		}
		rates[pool] = r
	}
	return rates
}
