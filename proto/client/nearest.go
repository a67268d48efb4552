package client

import (
	"cmp"
	"context"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/network/dial"
)

// This file chooses the node that a client calls: the nearest node that works. There are two ways
// to find that node.
//
//   - connectNearest races connections to the nodes. If all nodes are on the client's site, the first
//     node tried wins, and no other node is dialed.
//   - findNearest asks every node for its status, and so also learns which nodes have a leader. It
//     chooses the node for file transfers, and replaces a far node in reviewChoiceLocked.
//
// The first answer need not come from the nearest node, which may be busy. So both ways wait a
// little longer for a node whose TCP connect was clearly quicker.

const (
	// nearRoundTrip is the difference in round-trip time up to which two nodes count as equally
	// near.
	nearRoundTrip = 5 * time.Millisecond
	// nearHandshake is the longest that connecting to a near node may take, including the
	// processing on both sides.
	nearHandshake = 25 * time.Millisecond
	// nearerTimeout is how long to keep waiting for a node with a shorter network round trip after
	// a farther node has answered. The nearer node may be slow because its machine is busy.
	nearerTimeout = 300 * time.Millisecond
	// reviewInterval is how often a client that calls a far node looks for a nearer one, and how long it
	// avoids a node that has failed.
	reviewInterval = 30 * time.Second
)

// connectNearest dials the nodes and returns the nearest that answers. It stores connection errors in
// failures. nodes[0] has a head start, so that clients spread over nodes that are about equally near.
func (p *pool) connectNearest(ctx context.Context, nodes []*node, failures *sync.Map) (*node, error) {
	race := dial.NewRace[*node](ctx)
	defer race.Stop(nil)
	connect := func(ctx context.Context, i int) (*node, error) { return nodes[i], nodes[i].awaitAnswer(ctx) }
	race.Start(connect)
	begun := time.Now()
	headStart := time.NewTimer(p.headStart)
	defer headStart.Stop()
	var best *node
	var giveUp <-chan time.Time // nil until a node has answered
	for pending := slices.Clone(nodes); len(pending) > 0; {
		select {
		case <-giveUp:
			return best, nil
		case <-headStart.C:
			// If the TCP connect shows that the first node is near, give its handshake time to finish.
			rest := nearHandshake - time.Since(begun)
			hasDialed := nodes[0].dialTime.Load() > 0
			if rest > 0 && hasDialed && nodes[0].isNear() {
				headStart.Reset(rest)
				continue
			}
		case r := <-race.Results:
			pending = slices.DeleteFunc(pending, func(n *node) bool { return n == r.Value })
			switch {
			case r.Err != nil:
				failures.Store(r.Value, r.Err)
			case best == nil:
				best = r.Value
				giveUp = time.After(nearerTimeout)
			case r.Value.isNearerThan(best):
				best = r.Value
			}
			if best != nil && !hasNearerNode(pending, best) {
				return best, nil
			}
		}
		// The head start is over, or the first node has failed: dial all remaining nodes.
		for race.Started < len(nodes) {
			race.Start(connect)
		}
	}
	return nil, errNoNode
}

// measureDial returns the round trip to a node that has just been dialed.
func (p *pool) measureDial(conn net.Conn, begun time.Time) time.Duration {
	if p.dialer.Proxy != nil {
		return time.Since(begun)
	}
	return cmp.Or(kernelRoundTrip(conn), time.Since(begun))
}

// isNearerThan reports whether dialing has shown that a node is clearly nearer than another one.
func (n *node) isNearerThan(other *node) bool {
	own := time.Duration(n.dialTime.Load())
	return own > 0 && own+nearRoundTrip < time.Duration(other.dialTime.Load())
}

func hasNearerNode(nodes []*node, than *node) bool {
	return slices.ContainsFunc(nodes, func(n *node) bool { return n.isNearerThan(than) })
}

// isNear reports whether the last connection to the node was as quick as connections within one
// site. Steps that have not been measured yet count as quick.
func (n *node) isNear() bool {
	return time.Duration(n.dialTime.Load()) <= nearRoundTrip && time.Duration(n.handshakeTime.Load()) <= nearHandshake
}

// timedReport is a NodeReport with the time that its Status call took.
type timedReport struct {
	NodeReport
	node      *node
	roundTrip time.Duration
}

// isAboutAsNear reports whether r's node is about as near as the nearest node. The time of a call
// also depends on how busy the node is, so zones and dial times are compared too.
func (r timedReport) isAboutAsNear(nearest timedReport) bool {
	if zone := r.Status.GetZone(); zone != "" && zone == nearest.Status.GetZone() {
		return true
	}
	return r.roundTrip <= nearest.roundTrip+nearRoundTrip && !nearest.node.isNearerThan(r.node)
}

// findNearest asks all nodes for their status at once, and returns the nearest working node and true.
// A node works if it has a leader and is not in failed. A preferred node wins if it is about as near.
//
// If no node works, findNearest returns false and the answering node that has gone longest without a
// failure, or nil. failed lists addresses, with the latest failure last.
func (p *pool) findNearest(ctx context.Context, failed []string, isPreferred func(timedReport) bool) (_ *node, works bool) {
	ctx, cancel := context.WithTimeout(ctx, explainTimeout)
	defer cancel()
	race := dial.NewRace[timedReport](ctx)
	defer race.Stop(nil)
	for _, i := range rand.Perm(len(p.nodes)) {
		race.Start(func(ctx context.Context, _ int) (timedReport, error) { return p.nodes[i].fetchTimedReport(ctx, p), nil })
	}
	var working []timedReport
	var fallback *node
	var giveUp <-chan time.Time // nil until a working node has answered
	for pending := slices.Clone(p.nodes); len(pending) > 0; {
		var r timedReport
		select {
		case result := <-race.Results:
			r = result.Value
		case <-giveUp:
			return chooseAmong(working, isPreferred).node, true
		}
		pending = slices.DeleteFunc(pending, func(n *node) bool { return n == r.node })
		if r.Status == nil || r.isEmptyNode() {
			continue
		}
		failureRank := slices.Index(failed, r.Address) // -1 if the node has not failed; higher is more recent
		if failureRank >= 0 || !hasRecentLeader(r.Status) {
			if fallback == nil || failureRank < slices.Index(failed, fallback.addr) {
				fallback = r.node
			}
			continue
		}
		working = append(working, r)
		best := chooseAmong(working, isPreferred)
		switch {
		case hasNearerNode(pending, best.node): // wait for the nearer node
			giveUp = time.After(nearerTimeout)
		case isPreferred(best):
			return best.node, true
		case best.node == r.node: // wait briefly for a preferred node that is about as near
			giveUp = time.After(nearHandshake)
		}
	}
	if len(working) > 0 {
		return chooseAmong(working, isPreferred).node, true
	}
	return fallback, false
}

// chooseAmong returns the first preferred report that is about as near as the nearest, or else the
// nearest. reports are in order of arrival.
func chooseAmong(reports []timedReport, isPreferred func(timedReport) bool) timedReport {
	nearest := reports[0]
	for _, r := range reports {
		if r.node.isNearerThan(nearest.node) {
			nearest = r
		}
	}
	for _, r := range reports {
		if isPreferred(r) && r.isAboutAsNear(nearest) {
			return r
		}
	}
	return nearest
}

func (n *node) fetchTimedReport(ctx context.Context, p *pool) timedReport {
	if err := n.awaitConnection(ctx); err != nil {
		return timedReport{NodeReport: NodeReport{Address: n.addr, Err: err}, node: n}
	}
	begun := time.Now()
	report := n.fetchReport(ctx, p)
	return timedReport{report, n, time.Since(begun)}
}

// failedNodesLocked returns the nodes that calls avoid, with the latest failure last.
func (p *pool) failedNodesLocked() []*node {
	failed := slices.DeleteFunc(slices.Clone(p.nodes), func(n *node) bool { return time.Since(p.failedAt[n]) >= reviewInterval })
	slices.SortStableFunc(failed, func(a, b *node) int { return p.failedAt[a].Compare(p.failedAt[b]) })
	return failed
}

// reviewChoiceLocked looks for a nearer node in the background, at most once per reviewInterval,
// while calls go to a far node. This brings a client back to its own site once that site works
// again.
func (p *pool) reviewChoiceLocked() {
	current := p.nodes[p.current]
	mayHaveNearerNode := len(p.nodes) > 1 && !current.isNear()
	if !mayHaveNearerNode || time.Now().Before(p.nextReview) || p.lifetime.Err() != nil {
		return
	}
	p.nextReview = time.Now().Add(reviewInterval)
	var failed []string
	for _, n := range p.failedNodesLocked() {
		failed = append(failed, n.addr)
	}
	p.reviewing.Go(func() {
		isCurrent := func(r timedReport) bool { return r.node == current }
		best, works := p.findNearest(p.lifetime, failed, isCurrent)
		p.mu.Lock()
		defer p.mu.Unlock()
		if works && p.nodes[p.current] == current {
			p.current = slices.Index(p.nodes, best)
		}
	})
}
