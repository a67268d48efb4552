package client

import (
	"context"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/proto/pb"
)

const (
	// leaderChangeTimeout is how long a change of leader may take before the client asks the nodes.
	leaderChangeTimeout  = 2 * time.Second
	outageCheckInterval  = 500 * time.Millisecond // how often to check for a suspected outage
	outageSurveyInterval = 2 * time.Second        // how often to query the nodes during an outage
)

// outage is a time without a leader, as seen by all streams of a client.
type outage struct {
	mu       sync.Mutex
	lookouts int       // running watchOutage calls; at 0, outages are not tracked
	since    time.Time // start of the suspected outage; zero if there is none
	look     time.Time // when to ask the nodes next
	told     bool      // the user knows of the outage
}

// addWatchers adjusts the number of running watchOutage calls.
func (o *outage) addWatchers(lookouts int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.lookouts += lookouts
	if o.lookouts == 0 {
		o.since = time.Time{}
		o.told = false
	}
}

// suspectNoLeader notes that there may be no leader. The client asks the nodes after wait.
func (o *outage) suspectNoLeader(wait time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	now := time.Now()
	switch at := now.Add(wait); {
	case o.lookouts == 0:
	case o.since.IsZero():
		o.since = now
		o.look = at
	case !o.told && at.Before(o.look):
		o.look = at
	}
}

// suspectedDuration returns how long the cluster may have been without a leader.
func (o *outage) suspectedDuration() time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.since.IsZero() {
		return 0
	}
	return time.Since(o.since)
}

// reserveSurvey reports whether it is time to query the nodes, and when the suspected outage began.
// Only one caller gets true in each interval.
func (o *outage) reserveSurvey() (since time.Time, ok bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.since.IsZero() || time.Now().Before(o.look) {
		return time.Time{}, false
	}
	o.look = time.Now().Add(outageSurveyInterval)
	return o.since, true
}

// markReported marks the outage as reported to the user. It returns true only the first time in
// each outage.
func (o *outage) markReported() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	first := !o.told && !o.since.IsZero()
	o.told = o.told || first
	return first
}

// markEnded ends the outage, and reports whether the user had been told about it.
func (o *outage) markEnded() (told bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	told = o.told
	o.since = time.Time{}
	o.told = false
	return told
}

func (o *outage) isTold() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.told
}

// watchOutage tells the user once in each outage what every node reports, and later that the outage is
// over. It runs alongside a stream that is reopened after errors. The caller must call stop.
func (c *Client) watchOutage(ctx context.Context) (stop func()) {
	if !c.retriesLong() {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	c.notices.outage.addWatchers(+1)
	go func() {
		defer close(ended)
		tick := time.Tick(outageCheckInterval)
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick:
			}
			if since, ok := c.notices.outage.reserveSurvey(); ok {
				c.checkForLeader(ctx, since)
			}
		}
	}()
	return func() {
		cancel()
		<-ended
		c.notices.outage.addWatchers(-1)
	}
}

// checkForLeader asks the nodes whether there is a leader.
func (c *Client) checkForLeader(ctx context.Context, since time.Time) {
	asking, cancel := context.WithTimeout(ctx, explainTimeout)
	defer cancel()
	e := &UnavailableError{Nodes: c.pool.surveyNodes(asking)}
	v := e.countVoters()
	switch {
	case ctx.Err() != nil:
	case e.leaderName() != "":
		c.noteRecovery()
	case 2*v.up > v.all && time.Since(since) < DefaultRetryFor:
		// A majority is up, so an election is probably under way.
	default:
		c.notices.notifyIf("the cluster does not answer; waiting for it. The nodes say:"+e.describeNodes(), c.notices.outage.markReported)
	}
}

// noteRecovery notes that there is a leader again.
func (c *Client) noteRecovery() {
	c.notices.notifyIf("the cluster answers again", c.notices.outage.markEnded)
}

// hasRecentLeader reports whether a node has heard from its leader recently.
func hasRecentLeader(s *pb.NodeStatus) bool {
	return s.State == statename.NodeLeader ||
		(s.LeaderName != "" && s.LastContactMs >= 0 && s.LastContactMs < leaderChangeTimeout.Milliseconds())
}
