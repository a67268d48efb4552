package client

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/weirbuild/weir/internal/network/dial"
	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/pb"
)

// A leader that freezes or loses power closes no connection. So while a node sends nothing at all, the client
// asks the other nodes whether one of them has been elected without it. It then need not wait for its own timeout.

const (
	// suspicionDelay is how long an answer may take beyond a round trip, before the client asks the other nodes.
	// A slow link does not extend it: a needless suspicion costs only a few calls, and gives up on nothing.
	suspicionDelay       = 500 * time.Millisecond
	replacedPollInterval = 150 * time.Millisecond
)

var errNodeReplaced = errors.New("the node is silent, and another one leads")

// watchForReplacement calls giveUp if n stays silent, and another node leads without having heard it.
// The caller must call stop once n has answered.
func (p *pool) watchForReplacement(ctx context.Context, n *node, giveUp func()) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	begun := time.Now()
	done := make(chan struct{})
	timer := time.AfterFunc(suspicionDelay+time.Duration(n.dialTime.Load()), func() {
		defer close(done)
		if p.awaitReplacement(ctx, n, begun) {
			giveUp()
		}
	})
	return func() {
		cancel()
		if !timer.Stop() {
			<-done
		}
	}
}

// awaitReplacement returns false once ctx ends, or n has sent something since begun. Of all the calls that wait
// for n, only one asks the other nodes.
func (p *pool) awaitReplacement(ctx context.Context, n *node, begun time.Time) bool {
	isSilent := func() bool { return !n.traffic.hasArrivedWithin(time.Since(begun)) }
	for isSilent() {
		if n.isSuspected.CompareAndSwap(false, true) {
			if p.findLeaderWithout(ctx, n) == nil {
				n.replacedAt.Store(new(time.Now()))
			}
			n.isSuspected.Store(false)
		}
		if at := n.replacedAt.Load(); at != nil && at.After(begun) {
			return isSilent()
		}
		if retry.Sleep(ctx, replacedPollInterval) != nil {
			break
		}
	}
	return false
}

// findLeaderWithout polls the other nodes until one leads, and has had no answer from silent in its term.
func (p *pool) findLeaderWithout(ctx context.Context, silent *node) error {
	others := slices.DeleteFunc(slices.Clone(p.nodes), func(n *node) bool { return n.addr == silent.addr })
	if len(others) == 0 {
		return errNoNode
	}
	isUnheard := func(m *pb.Member) bool { return m.Address == silent.addr && m.LastContactMs < 0 }
	_, err := dial.First(ctx, len(others), 0, func(ctx context.Context, i int) (*node, error) {
		for {
			s, err := pb.NewMembershipClient(others[i].conn).Status(p.outgoingContext(ctx), &pb.StatusRequest{})
			if err != nil || (s.State == statename.NodeLeader && slices.ContainsFunc(s.Members, isUnheard)) {
				return others[i], err
			}
			if err := retry.Sleep(ctx, replacedPollInterval); err != nil {
				return nil, err
			}
		}
	}, nil)
	return err
}
