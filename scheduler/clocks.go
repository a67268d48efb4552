package scheduler

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/weirbuild/weir/internal/protocol/timelimit"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/peers"
	"github.com/weirbuild/weir/scheduler/internal/state"
)

const (
	clocksInterval = 10 * time.Second
	// first pause while no majority has answered; doubles up to clocksInterval
	clocksRetryDelay = 100 * time.Millisecond
	// maxSkew is how far a ready node's clock may be from the others'.
	maxSkew = time.Second
)

// clocks compares the wall clocks of the voters. The cluster's time follows most of them, and a
// node reports when its own clock differs from them.
type clocks struct {
	peers *peers.Set
	name  string
	wall  func() time.Time // reads this machine's wall clock
	time  clusterTime
	log   hclog.Logger
	gauge prometheus.Gauge

	mu    sync.Mutex
	late  time.Duration // how far most clocks are ahead of this machine's
	known bool          // a majority of voters has reported its clocks
}

// clusterTime receives the time on most voters' clocks, and knows how far the cluster is ahead of it.
type clusterTime interface {
	SetVoterClocks(at, from, to time.Time)
	Ahead() (ahead, doubt time.Duration)
}

func newClocks(p *peers.Set, name string, wall func() time.Time, cluster clusterTime, log hclog.Logger, reg prometheus.Registerer) *clocks {
	c := &clocks{peers: p, name: name, wall: wall, time: cluster, log: log, gauge: prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "weir_clock_skew_seconds",
		Help: "How far most voters' clocks are ahead of this node's clock.",
	})}
	reg.MustRegister(c.gauge, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "weir_time_ahead_seconds",
		Help: "How far the cluster's time is ahead of most voters' clocks.",
	}, func() float64 { ahead, _ := cluster.Ahead(); return ahead.Seconds() }))
	return c
}

// clusterTimeWarning returns what is wrong with the cluster's time, or "".
func (c *clocks) clusterTimeWarning() string {
	ahead, _ := c.time.Ahead()
	if ahead <= state.MaxAhead {
		return ""
	}
	return fmt.Sprintf("the cluster's time is %v ahead of the nodes' clocks, so submits may be refused and waits end early: "+
		"run 'weir raft set-time' while the cluster has a leader", ahead.Round(time.Second))
}

// skewWarning returns what is wrong with this node's clock, or "".
func (c *clocks) skewWarning() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return clockTrouble(c.late)
}

func clockTrouble(late time.Duration) string {
	if late.Abs() <= maxSkew {
		return ""
	}
	side := "behind"
	if late < 0 {
		side = "ahead of"
	}
	return fmt.Sprintf("this machine's clock is %v %s the other nodes' clocks: correct it", late.Abs().Round(10*time.Millisecond), side)
}

// currentSkew returns how far most voters' clocks are ahead of this machine's.
func (c *clocks) currentSkew() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.late
}

// run compares the clocks until ctx ends.
func (c *clocks) run(ctx context.Context) error {
	for pause := clocksRetryDelay; ; {
		if c.compareWithVoters(ctx, timelimit.Status.At(c.peers.RoundTrip)) {
			pause = clocksInterval
		}
		if retry.Sleep(ctx, pause) != nil {
			return nil
		}
		pause = min(2*pause, clocksInterval)
	}
}

// awaitMajority returns once most voters have reported their clocks since this process began.
// Usually that is at once; only the first leader after all nodes were down has to wait. Unless the
// state is empty, and so has no time yet, awaitMajority gives up after two tries.
func (c *clocks) awaitMajority(term context.Context, empty bool) {
	begun := time.Now()
	timeout := timelimit.FirstClocks.At(c.peers.RoundTrip)
	mayWait := func() bool { return empty || time.Since(begun) < 2*timeout }
	for !c.hasMajorityReported() && mayWait() && !c.compareWithVoters(term, timeout) {
		if retry.Sleep(term, clocksRetryDelay/2) != nil {
			return
		}
	}
}

func (c *clocks) hasMajorityReported() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.known
}

// compareWithVoters asks every voter for its clock, and reports whether most have answered.
func (c *clocks) compareWithVoters(ctx context.Context, timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	at := time.Now()
	own := c.wall().Round(0) // without its monotonic part
	voters := slices.DeleteFunc(c.peers.Members(), func(m raftnode.Member) bool { return !m.Voter })
	from, to, ok := majorityTimeRange(len(voters), c.queryVoters(ctx, voters, at, own))
	if !ok {
		return false
	}
	c.time.SetVoterClocks(at, from, to)
	late := max(from.Sub(own), 0) + min(to.Sub(own), 0)
	c.mu.Lock()
	was := clockTrouble(c.late)
	c.late = late
	c.known = true
	c.mu.Unlock()
	c.gauge.Set(late.Seconds())
	if now := clockTrouble(late); was == "" && now != "" {
		c.log.Warn(now + "; the cluster follows theirs")
	}
	return true
}

// queryVoters returns the clock readings of the voters that answer, adjusted to the instant at, when
// this machine's clock showed own.
func (c *clocks) queryVoters(ctx context.Context, voters []raftnode.Member, at, own time.Time) []time.Time {
	told := make([]time.Time, len(voters))
	var asked sync.WaitGroup
	for i, m := range voters {
		if m.Name == c.name {
			told[i] = own
			continue
		}
		asked.Go(func() {
			conn, err := c.peers.Conn(string(m.ID))
			if err != nil {
				return // it is down, which is reported elsewhere
			}
			begun := time.Now()
			reply, err := pb.NewMembershipClient(conn).Status(ctx, &pb.StatusRequest{})
			if err != nil {
				return
			}
			middle := begun.Add(time.Since(begun) / 2)
			told[i] = time.UnixMilli(reply.NowMs).Add(-middle.Sub(at))
		})
	}
	asked.Wait()
	return slices.DeleteFunc(told, time.Time.IsZero)
}

// majorityTimeRange returns the latest time that most of the voters' clocks have reached, and the
// earliest that most have not passed. Any time between them may be right. ok is false if too
// few voters have answered.
func majorityTimeRange(voters int, told []time.Time) (from, to time.Time, ok bool) {
	majority := voters/2 + 1
	if len(told) < majority {
		return from, to, false
	}
	slices.SortFunc(told, time.Time.Compare)
	return told[len(told)-majority], told[majority-1], true
}
