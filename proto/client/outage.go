package client

import (
	"context"
	"sync"
	"time"

	"github.com/weirbuild/weir/proto/pb"
)

const (
	// doubtFor is how long a change of leader may take before the client asks the nodes.
	doubtFor  = 2 * time.Second
	lookEvery = 500 * time.Millisecond // how often to check for a doubt
	lookAgain = 2 * time.Second        // how often to ask the nodes while there is one
)

// outage is a time without a leader, as seen by all streams of a client.
type outage struct {
	mu       sync.Mutex
	lookouts int       // number of lookouts; without one, outages are not tracked
	since    time.Time // since when there may be no leader; zero: there is one
	look     time.Time // when to ask the nodes next
	told     bool      // the user knows of the outage
}

// watch changes the number of lookouts.
func (o *outage) watch(lookouts int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.lookouts += lookouts; o.lookouts == 0 {
		o.since, o.told = time.Time{}, false
	}
}

// doubt notes that there may be no leader. The client asks the nodes after wait.
func (o *outage) doubt(wait time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	now := time.Now()
	switch at := now.Add(wait); {
	case o.lookouts == 0:
	case o.since.IsZero():
		o.since, o.look = now, at
	case !o.told && at.Before(o.look):
		o.look = at
	}
}

// lasts returns for how long there may have been no leader.
func (o *outage) lasts() time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.since.IsZero() {
		return 0
	}
	return time.Since(o.since)
}

// due reports, to one caller at a time, that it is time to ask the nodes.
func (o *outage) due() (since time.Time, ok bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.since.IsZero() || time.Now().Before(o.look) {
		return time.Time{}, false
	}
	o.look = time.Now().Add(lookAgain)
	return o.since, true
}

// begin reports whether the user must be told about the outage.
func (o *outage) begin() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	first := !o.told && !o.since.IsZero()
	o.told = o.told || first
	return first
}

// end reports whether the user was told about the outage.
func (o *outage) end() (told bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	told = o.told
	o.since, o.told = time.Time{}, false
	return told
}

func (o *outage) isTold() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.told
}

// lookout tells the user once in each outage what every node reports, and later that the outage is
// over. It runs beside a stream that is reopened after errors. The caller must call stop.
func (c *Client) lookout(ctx context.Context) (stop func()) {
	if !c.goesOn() {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	c.notices.outage.watch(+1)
	go func() {
		defer close(ended)
		ticker := time.NewTicker(lookEvery)
		defer ticker.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-ticker.C:
			}
			if since, ok := c.notices.outage.due(); ok {
				c.look(ctx, since)
			}
		}
	}()
	return func() {
		cancel()
		<-ended
		c.notices.outage.watch(-1)
	}
}

// look asks the nodes whether there is a leader.
func (c *Client) look(ctx context.Context, since time.Time) {
	asking, cancel := context.WithTimeout(ctx, explainFor)
	defer cancel()
	e := &UnavailableError{Nodes: c.pool.survey(asking)}
	v := e.votes()
	switch {
	case ctx.Err() != nil:
	case e.leader() != "":
		c.recovered()
	case 2*v.up > v.all && time.Since(since) < DefaultRetryFor: // they are electing one
	default:
		c.notices.say("the cluster does not answer; waiting for it. The nodes say:"+e.describe(), c.notices.outage.begin)
	}
}

// recovered notes that there is a leader again.
func (c *Client) recovered() {
	c.notices.say("the cluster answers again", c.notices.outage.end)
}

// led reports whether a node has heard from its leader recently.
func led(s *pb.NodeStatus) bool {
	return s.State == "leader" || s.LeaderName != "" && s.LastContactMs >= 0 && s.LastContactMs < doubtFor.Milliseconds()
}
