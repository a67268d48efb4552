package session

import (
	"testing"
	"time"
)

func TestPaceFollowsTheLeaderAndTheRenewalTimeouts(t *testing.T) {
	p := newHeartbeatPace(time.Second, 0)
	for _, step := range []struct {
		ordered, timeout, want time.Duration
		isSooner               bool
	}{
		{3 * time.Second, 5 * time.Second, time.Second, false},
		{3 * time.Second, 0, 3 * time.Second, false},
		{2 * time.Second, time.Minute, 2 * time.Second, true},
		{0, 0, minHeartbeatInterval, true},
	} {
		p.ordered = step.ordered
		p.adjustInterval(step.timeout)
		isSooner := len(p.shortened) > 0
		if isSooner {
			<-p.shortened
		}
		if got := p.currentInterval(); got != step.want || isSooner != step.isSooner {
			t.Errorf("%+v: the interval is %v, sooner: %v", step, got, isSooner)
		}
	}
}
