package plan

// maxClockLag is how far, in ms, the cluster's time may be behind the planner's before it counts as
// having been set back.
const maxClockLag = 5000

// clock is the planner's own time, in ms. It follows the cluster's time, but never goes back. If an
// operator sets the cluster's time back, the clock runs on from where it was. Otherwise no wait
// would end and no usage would age until the cluster's time had caught up.
//
// All times that the planner compares with now are on this clock, so a time from the state must pass
// through fromClusterTime. Fair start times are compared only with each other, and stay as they are.
type clock struct {
	now     int64
	setBack int64 // how far the cluster's time has been set back in total
}

// advanceClock moves the clock forward, given the cluster's current time.
func (c *clock) advanceClock(clusterTime int64) {
	lag := c.now - (clusterTime + c.setBack)
	if lag > maxClockLag {
		c.setBack += lag
	}
	c.now = max(c.now, clusterTime+c.setBack)
}

// fromClusterTime converts a time of the cluster to this clock. 0 means "not set", and stays 0.
func (c *clock) fromClusterTime(t int64) int64 {
	if t == 0 {
		return 0
	}
	return t + c.setBack
}

// toClusterTime is the inverse of fromClusterTime.
func (c *clock) toClusterTime(t int64) int64 {
	if t == 0 {
		return 0
	}
	return t - c.setBack
}
