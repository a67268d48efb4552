package state

import (
	"testing"
	"time"
)

const start = 1_700_000_000_000 // ms

func readClock(c *clock, mono time.Duration) int64 {
	ms, _ := c.read(mono)
	return ms
}

func timeAt(ms int64) time.Time { return time.UnixMilli(start + ms) }

// Each case gives the voters' clocks at the start of a term, and the cluster's time after each second.
func TestClock(t *testing.T) {
	const day = 86_400_000
	tests := []struct {
		name     string
		from, to int64 // ms since the state's time
		after    []int64
	}{
		{"right", 0, 0, []int64{1000, 2000, 3000}},
		{"nearly right: slowly nearer", 150, 150, []int64{1100, 2150, 3150}},
		{"a little ahead: slower, never back", -150, -150, []int64{900, 1850, 2850}},
		{"all nodes had stopped for two minutes: right at once", 120_000, 120_000, []int64{121_000, 122_000}},
		{"all nodes had stopped for a month", 30 * day, 30 * day, []int64{30*day + 1000, 30*day + 2000}},
		{"a day ahead: as slow as allowed", -day, -day, []int64{900, 1800}},
		{"one of two is a day ahead", 0, day, []int64{1000, 2000}},
		{"one of two is a day behind", -day, 0, []int64{1000, 2000}},
		{"both are, one by more", day, 2 * day, []int64{day + 1000, day + 2000}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			c := &clock{}
			c.observeStateTime(start, 0, 0)
			c.setVoterRange(timeAt(tt.from), timeAt(tt.to), 0)
			c.startTerm(0, timeAt(7*day)) // this machine's own clock is wrong
			for i, want := range tt.after {
				if got := readClock(c, time.Duration(i+1)*time.Second) - start; got != want {
					t.Errorf("after %ds: %d ms, want %d", i+1, got, want)
				}
			}
		})
	}
}

// Without readings from most voters, only the monotonic clock counts.
func TestClockWithoutAMajority(t *testing.T) {
	c := &clock{}
	c.observeStateTime(start, 0, 10*time.Second)
	c.startTerm(15*time.Second, timeAt(3_600_000))
	if got := readClock(c, 20*time.Second) - start; got != 10_000 {
		t.Errorf("10 s after the state's time the clock shows %d ms more", got)
	}
}

func TestClockOfAnEmptyState(t *testing.T) {
	alone := &clock{}
	alone.startTerm(time.Second, timeAt(0))
	if got := readClock(alone, 2*time.Second) - start; got != 1000 {
		t.Errorf("a second after this machine's clock: %d ms", got)
	}
	agreed := &clock{}
	agreed.setVoterRange(timeAt(0), timeAt(5), time.Second)
	agreed.startTerm(2*time.Second, timeAt(9_000_000))
	if got := readClock(agreed, 2*time.Second) - start; got != 1000 {
		t.Errorf("a second after the voters' clocks: %d ms", got)
	}
}

func TestClockNeverGoesBack(t *testing.T) {
	c := &clock{}
	c.observeStateTime(start, 0, 0)
	var last int64
	for i, mono := range []time.Duration{0, time.Second, time.Second, 2 * time.Second, 3 * time.Second} {
		back := timeAt(-int64(i) * 3_600_000)
		c.setVoterRange(back, back, mono)
		got := readClock(c, mono)
		if got < last {
			t.Errorf("reading %d is %d ms before the one before it", i, last-got)
		}
		last = got
	}
	c.observeStateTime(last+500, 0, 3*time.Second)
	if got := readClock(c, 3*time.Second); got != last+500 {
		t.Errorf("the state reached %d, the clock shows %d", last+500, got)
	}
}

// A node that becomes the leader adds the time that has passed since it saw the state's latest time.
func TestClockOfANewLeader(t *testing.T) {
	c := &clock{}
	c.observeStateTime(start, 0, 10*time.Second)
	readClock(c, 40*time.Second) // a read while the node is still a follower
	c.startTerm(60*time.Second, timeAt(0))
	if got := readClock(c, 60*time.Second) - start; got != 50_000 {
		t.Errorf("50 s after the state's latest time the clock shows %d ms", got)
	}
	c.observeStateTime(start+1, 0, 60*time.Second)
	c.startTerm(61*time.Second, timeAt(0))
	if got := readClock(c, 61*time.Second) - start; got != 1001 {
		t.Errorf("a second after the next time the clock shows %d ms", got)
	}
}

// A follower's clock is rarely read. Time that passed before it saw the state's latest time must not
// count twice.
func TestClockOfAFollower(t *testing.T) {
	c := &clock{}
	c.observeStateTime(start, 0, 0)
	c.observeStateTime(start+40_000, 0, 40*time.Second)
	if got := readClock(c, 41*time.Second) - start; got != 41_000 {
		t.Errorf("after 41 s the clock shows %d ms", got)
	}
}

// When the state's time is set back, the clock follows, and commands carry the new epoch.
func TestClockIsSetBack(t *testing.T) {
	c := &clock{}
	c.observeStateTime(start+7_200_000, 0, time.Second)
	c.setVoterRange(timeAt(1000), timeAt(2000), time.Second)
	if ahead, doubt := c.aheadOfVoters(time.Second); ahead != 7_198*time.Second || doubt != time.Second {
		t.Errorf("the time is %v ahead, and the clocks differ by %v", ahead, doubt)
	}
	c.observeStateTime(start+2000, 1, 2*time.Second)
	c.startTerm(3*time.Second, timeAt(0))
	if ms, epoch := c.read(3 * time.Second); ms != start+3000 || epoch != 1 {
		t.Errorf("the clock shows %d ms in epoch %d", ms-start, epoch)
	}
	if ahead, _ := c.aheadOfVoters(3 * time.Second); ahead != 0 {
		t.Errorf("the time is still %v ahead", ahead)
	}
}
