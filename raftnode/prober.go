package raftnode

import (
	"context"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/protocol/timelimit"
	"github.com/weirbuild/weir/raftnode/internal/transport"
)

// prober asks the other voters whether their disks work. Heartbeats do not show that, because
// they never touch a disk.
type prober struct {
	node *Node

	rounds sync.WaitGroup

	mu      sync.Mutex
	running bool
	last    time.Time // when another voter last confirmed that its disk works
}

// startRound starts probing the other voters' disks in the background, unless a round is already
// running.
func (p *prober) startRound() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.running {
		return
	}
	p.running = true
	p.rounds.Go(p.probeVoters)
}

func (p *prober) probeVoters() {
	ctx, cancel := context.WithTimeout(context.Background(), timelimit.DiskProbe.At(p.node.roundTrip))
	defer cancel()
	begun := time.Now()
	var voters sync.WaitGroup
	for _, v := range p.node.otherVoters() {
		voters.Go(func() {
			asked := time.Now()
			if p.node.stream.SendRequest(ctx, v, transport.ForProbe, p.node.currentClusterID()) == nil {
				p.recordConfirmation(asked)
			}
		})
	}
	voters.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.running = false
	if p.last.Before(begun) {
		p.node.metrics.unheard.Inc()
	}
}

func (p *prober) recordConfirmation(at time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if at.After(p.last) {
		p.last = at
	}
}

// hasConfirmation reports whether another voter has confirmed within the given time that its disk
// works.
func (p *prober) hasConfirmation(within time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Since(p.last) < within
}
