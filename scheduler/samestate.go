package scheduler

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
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

// stateComparer compares this node's state with the other voters' states, using hashes that all
// nodes take after the same log entry. A node whose state differs from the majority's no longer
// serves or leads.
type stateComparer struct {
	peers    *peers.Set
	store    *state.Store
	name     string
	outvoted func(why string) // ends the node's open streams when its state differs from the majority's
	log      hclog.Logger
	gauge    prometheus.Gauge

	mu      sync.Mutex
	warning string // set if the states differ and no majority agrees on one
}

const (
	compareRetryDelay = time.Second // between comparisons, until all voters have taken the hash
	compareTries      = 60
)

func newStateComparer(
	p *peers.Set,
	store *state.Store,
	name string,
	outvoted func(string),
	log hclog.Logger,
	reg prometheus.Registerer,
) *stateComparer {
	c := &stateComparer{peers: p, store: store, name: name, outvoted: outvoted, log: log, gauge: prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "weir_state_differs",
		Help: "1 if this node's state differs from that of most voters, so that the node does not serve.",
	})}
	reg.MustRegister(c.gauge)
	if store.Node().Unfit() != "" {
		c.gauge.Set(1)
	}
	return c
}

// run compares each new hash until ctx ends.
func (c *stateComparer) run(ctx context.Context) error {
	for {
		select {
		case <-c.store.Hashed():
		case <-ctx.Done():
			return nil
		}
		for tries := 0; tries < compareTries && !c.compareHashes(ctx); tries++ {
			if retry.Sleep(ctx, compareRetryDelay) != nil {
				return nil
			}
		}
	}
}

// compareHashes asks the other voters once, and reports whether all have answered with a hash for the
// newest entry, or this node is outvoted.
func (c *stateComparer) compareHashes(ctx context.Context) (done bool) {
	own := c.store.Hashes()[0]
	members := slices.DeleteFunc(c.peers.Members(), func(m raftnode.Member) bool { return !m.Voter })
	sums := make([][]byte, len(members)) // nil for a voter without a hash for this entry from an identical binary
	var asked sync.WaitGroup
	for i, m := range members {
		asked.Go(func() {
			if m.Name == c.name {
				sums[i] = own.Sum[:]
			} else {
				sums[i] = c.fetchHash(ctx, m, own.Index)
			}
		})
	}
	asked.Wait()
	v := judgeHashes(own.Sum[:], sums)
	c.setWarning("")
	switch {
	case v.outvoted:
		why := fmt.Sprintf("this node's state differs from that of most nodes (after log entry %d): %s", own.Index, raftnode.ResetHint)
		c.log.Error(why)
		c.gauge.Set(1)
		if err := c.store.Node().Distrust(why); err != nil {
			c.log.Error("cannot record that this node's state differs: after a restart it serves until the next comparison", "error", err)
		}
		c.outvoted(why)
	case v.differ && v.all && !v.confirmed:
		c.setWarning(fmt.Sprintf("the nodes' states differ after log entry %d, and most nodes do not agree on one: "+
			"compare them, and reset all but one", own.Index))
	}
	return v.all || v.outvoted
}

// verdict is the result of a comparison.
type verdict struct {
	all       bool // every voter has told its hash
	differ    bool
	outvoted  bool // most voters have the same state, and this node another one
	confirmed bool // most voters have this node's state
}

func judgeHashes(own []byte, sums [][]byte) verdict {
	v := verdict{all: true}
	count := map[string]int{}
	for _, s := range sums {
		if s == nil {
			v.all = false
			continue
		}
		count[string(s)]++
		if !bytes.Equal(s, own) {
			v.differ = true
			v.outvoted = v.outvoted || count[string(s)] > len(sums)/2
		}
	}
	v.confirmed = count[string(own)] > len(sums)/2
	return v
}

func (c *stateComparer) fetchHash(ctx context.Context, m raftnode.Member, index uint64) []byte {
	conn, err := c.peers.Conn(string(m.ID))
	if err != nil {
		return nil // it is down, which is reported elsewhere
	}
	ctx, cancel := context.WithTimeout(ctx, timelimit.Status.At(c.peers.RoundTrip))
	defer cancel()
	reply, err := pb.NewMembershipClient(conn).Status(ctx, &pb.StatusRequest{})
	if err != nil {
		return nil
	}
	for _, h := range reply.StateHashes {
		if h.Index == index && bytes.Equal(h.BuildSha256, build()) {
			return h.Sha256
		}
	}
	return nil
}

func (c *stateComparer) setWarning(text string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.warning == "" && text != "" {
		c.log.Error(text)
	}
	c.warning = text
}

func (c *stateComparer) currentWarning() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.warning
}

// stateHashes returns the hashes that this node reports to the others.
func stateHashes(store *state.Store) (all []*pb.StateHash) {
	for _, h := range store.Hashes() {
		all = append(all, &pb.StateHash{Index: h.Index, Sha256: h.Sum[:], BuildSha256: build()})
	}
	return all
}

// build identifies this binary: only identical binaries encode equal states as equal bytes.
var build = sync.OnceValue(func() []byte {
	sum := sha256.New()
	f, err := os.Open("/proc/self/exe")
	if err == nil {
		_, err = io.Copy(sum, f)
		_ = f.Close() // it was only read
	}
	if err != nil {
		return fmt.Appendf(nil, "unknown %d", os.Getpid()) // matches no other node's binary
	}
	return sum.Sum(nil)
})
