package raftnode

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/raftnode/internal/identity"
)

// This file gets a node its place among the members, once the node knows its cluster. The node announces
// itself: it sends Join requests, which ask the leader to add it, give it a vote or update its address. It
// repeats them until its own Raft configuration lists it as it should; joinState has the states. A node
// that had Raft data at its start (n.hasState) and is not listed was removed, and does not ask.
//
// The file begins with the helpers for calls to other nodes. announceUntilVoter is the main loop, and
// watchForRemoval notices a removal that this node has missed.

// callMembership runs f with a client of the membership service at an address. A node of another cluster
// refuses the call.
func (n *Node) callMembership(ctx context.Context, address string, f func(context.Context, pb.MembershipClient) error) error {
	if cluster := n.currentClusterID(); cluster != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, reason.MetaClusterID, string(cluster))
	}
	return n.callAny(ctx, address, f)
}

// callOnKeptConn is like callMembership, but dials only if the call fails on the kept connection.
func (n *Node) callOnKeptConn(ctx context.Context, address string, f func(context.Context, pb.MembershipClient) error) error {
	if n.config.KeptConn != nil {
		ctx, cancel := context.WithTimeout(ctx, n.queryTimeout(address))
		defer cancel()
		conn, err := n.config.KeptConn(address)
		if err == nil && f(ctx, pb.NewMembershipClient(conn)) == nil {
			return nil
		}
	}
	return n.callMembership(ctx, address, f)
}

// callAny is like callMembership, but for nodes of any cluster.
func (n *Node) callAny(ctx context.Context, address string, f func(context.Context, pb.MembershipClient) error) error {
	timeout := n.queryTimeout(address)
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("no answer within %v", timeout))
	defer cancel()
	conn, err := grpc.NewClient("passthrough:///"+address,
		grpc.WithTransportCredentials(mtls.Dialing(func(string) *tls.Config { return n.config.DialTLS(mtls.ProtoGRPC) })),
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			return n.config.Dial(ctx, "tcp", address)
		}))
	if err != nil {
		return err
	}
	defer conn.Close()
	return f(ctx, pb.NewMembershipClient(conn))
}

// queryJoinAddresses sends Hello concurrently to every join address and to every address that
// gossip has found. It returns the answers, including errors, but leaves out failed calls to
// addresses from gossip.
func (n *Node) queryJoinAddresses(ctx context.Context) []helloAnswer {
	listed := slices.DeleteFunc(slices.Clone(n.config.Join), func(a string) bool { return a == n.self.Address })
	found := n.foundAddresses(listed)
	answers := make([]helloAnswer, len(listed)+len(found))
	var asking sync.WaitGroup
	for i, address := range append(listed, found...) {
		asking.Go(func() { answers[i] = n.queryIdentity(ctx, address) })
	}
	asking.Wait()
	silent := func(a helloAnswer) bool { return a.err != nil }
	return append(answers[:len(listed):len(listed)], slices.DeleteFunc(answers[len(listed):], silent)...)
}

// foundAddresses returns the addresses that gossip has found and that are not in listed.
func (n *Node) foundAddresses(listed []string) []string {
	g := n.gossip.Load()
	if g == nil {
		return nil
	}
	var addresses []string
	for _, p := range g.LivePeers() {
		if !slices.Contains(listed, p.Address) {
			addresses = append(addresses, p.Address)
		}
	}
	return addresses
}

// queryIdentity asks a node who it is, and which cluster it belongs to.
func (n *Node) queryIdentity(ctx context.Context, address string) helloAnswer {
	a := helloAnswer{address: address}
	a.err = n.callAny(ctx, address, func(ctx context.Context, c pb.MembershipClient) error {
		r, err := c.Hello(ctx, &pb.HelloRequest{
			NodeId: string(n.self.ID), Name: n.self.Name, Address: n.self.Address, NowMs: time.Now().UnixMilli(),
		})
		if err != nil {
			return err
		}
		a.peer = Peer{ID: NodeID(r.NodeId), Name: r.Name, Address: r.Address}
		a.cluster = ClusterID(r.ClusterId)
		a.expect = int(r.BootstrapExpect)
		a.says = r.Says // the other node's status, in one line
		a.timings = timingsOf(r.Timings)
		n.noteHint(a.peer.ID, a.peer.Address) // if it is a member at a new address, that address gets checked
		return nil
	})
	return a
}

// announceInterval is how often a node asks to become a voter.
const announceInterval = 250 * time.Millisecond

// announceUntilVoter keeps asking the leader to make this node a voter, or to update its address,
// until that is done. A node that was removed does not ask. A node that an operator added with
// "weir raft add" only waits until it is a member; the operator decides whether it votes.
func (n *Node) announceUntilVoter(ctx context.Context) {
	logFilter := repeatFilter{after: time.Minute}
	for {
		state := n.findJoinState()
		if state == joinSettled {
			break
		}
		report := ""
		noVote := false
		if state == joinAsking {
			report, noVote = n.askToJoin(ctx)
		}
		if noVote {
			break
		}
		n.setBootReport(report) // the node's status shows this text
		if report != "" && logFilter.shouldLog(withoutNumbers(report)) {
			n.log.Info("asking to join the cluster", "report", report)
		}
		select {
		case <-time.After(announceInterval):
		case <-ctx.Done():
			return
		}
	}
	n.setBootReport("")
	if n.hasState && !slices.ContainsFunc(configuredServers(n.raft.Load()), func(s raft.Server) bool {
		return s.ID == raft.ServerID(n.self.ID)
	}) {
		n.log.Warn(notMember)
	}
}

// joinState is what a node still has to do about its place in the Raft configuration.
type joinState uint8

const (
	joinAsking  joinState = iota // the node asks the leader to add it, promote it or update its address
	joinWaiting                  // an operator has added the node, but its log does not show that yet
	joinSettled                  // the node is listed as it should be, or was removed; this state is final
)

// findJoinState derives the state from the node's Raft log.
func (n *Node) findJoinState() joinState {
	isAddedByHand := n.store.WasAddedByHand()
	unlisted := joinAsking
	if isAddedByHand {
		unlisted = joinWaiting
	}
	if identity.PrecedesRecovery(n.currentClusterID(), n.raft.Load().LastIndex()) {
		// The node is still copying entries from before the last recovery. Their configuration may
		// list it as a voter, although the recovery took that vote away.
		return unlisted
	}
	servers := configuredServers(n.raft.Load())
	i := slices.IndexFunc(servers, func(s raft.Server) bool { return s.ID == raft.ServerID(n.self.ID) })
	seeksVote := !isAddedByHand && (len(n.config.Join) > 0 || n.gossip.Load() != nil)
	switch {
	case i < 0 && n.hasState: // the node was removed
		return joinSettled
	case i < 0:
		return unlisted
	case servers[i].Address != identity.RaftAddress(n.self), seeksVote && servers[i].Suffrage != raft.Voter:
		return joinAsking
	}
	return joinSettled
}

// askToJoin sends a Join request to one address after the other, the leader's first, until one
// accepts it. report is "" on success, and otherwise describes the answers. noVote is true if this
// node should stay a non-voter.
func (n *Node) askToJoin(ctx context.Context) (report string, noVote bool) {
	// n.term is set only while this node leads. A leader gets here if its own address has changed.
	if n.term.Load() != nil {
		if _, err := n.admitPeer(ctx, n.self); err != nil {
			return fmt.Sprintf("changing this node's own address: %v", err), false
		}
		return "", false
	}
	var answers []helloAnswer
	led := false // some node that has answered knows a leader
	addresses := n.joinAddresses()
	for i := 0; i < len(addresses); i++ {
		var reply *pb.JoinReply
		err := n.callMembership(ctx, addresses[i], func(ctx context.Context, c pb.MembershipClient) (err error) {
			reply, err = c.Join(ctx, &pb.JoinRequest{
				NodeId: string(n.self.ID), Name: n.self.Name, Address: n.self.Address, Timings: n.profiles.own.toProto(),
			})
			return err
		})
		switch {
		case err != nil:
			answers = append(answers, helloAnswer{address: addresses[i], err: err})
			continue
		case reply.Added:
			return "", reply.NoVote
		case reply.LeaderAddress != "" && !slices.Contains(addresses, reply.LeaderAddress):
			addresses = append(addresses, reply.LeaderAddress)
		}
		led = led || reply.LeaderAddress != ""
		answers = append(answers, helloAnswer{address: addresses[i], says: reply.Why})
	}

	// No node has accepted the request. Say what this node waits for.
	waits := "joining cluster " + string(n.currentClusterID())
	switch {
	case led: // there is a leader, so the answers say what is missing
	case n.hasState: // this node has been a member before, so the others may be down or have moved
		waits += ", which has no leader yet: " +
			"if this lasts, start the members that are down, and put the new addresses of those that have moved into --join"
	default:
		waits += ", which has no leader yet: " +
			"if this lasts, start the members that are down, and restore the data directories of those that are empty"
	}
	return describeWait(waits, answers), false
}

// removalCheckInterval is how often a node without a leader asks whether it was removed.
const removalCheckInterval = 2 * time.Second

// watchForRemoval finds out whether this node was removed from the cluster while it was down. The
// node has to ask, because nobody sends it the log entry that removed it.
func (n *Node) watchForRemoval(ctx context.Context) {
	look := time.NewTimer(removalCheckInterval)
	defer look.Stop()
	for ; ; look.Reset(removalCheckInterval) {
		select {
		case <-look.C:
		case <-ctx.Done():
			return
		}
		_, led := n.Leader()
		removed := !led && n.isUnlistedByLeader(ctx)
		if was := n.removed.Swap(removed); removed && !was {
			n.log.Warn(notMember)
		}
	}
}

// isUnlistedByLeader reports whether another member leads and does not list this node.
func (n *Node) isUnlistedByLeader(ctx context.Context) bool {
	for _, m := range n.Members() {
		var now *pb.ListMembersReply
		// Skip this node, and each member whose call fails. The first answer decides.
		if m.ID == n.self.ID || n.callMembership(ctx, m.Address, func(ctx context.Context, c pb.MembershipClient) (err error) {
			now, err = c.ListMembers(ctx, &pb.ListMembersRequest{}) // only a leader answers
			return err
		}) != nil {
			continue
		}
		return !slices.ContainsFunc(now.Members, func(o *pb.Member) bool { return o.NodeId == string(n.self.ID) })
	}
	return false
}

// joinAddresses returns the addresses of all other nodes that this node knows of, the leader's first.
func (n *Node) joinAddresses() []string {
	var addresses []string
	add := func(a string) {
		if a != "" && a != n.self.Address && !slices.Contains(addresses, a) {
			addresses = append(addresses, a)
		}
	}
	if leader, ok := n.Leader(); ok {
		add(leader.Address)
	}
	for _, m := range n.Members() {
		add(m.Address)
	}
	// Members has the addresses at which members were last found. Also try those in Raft's configuration: a
	// member may have moved back, or taken this node's old address.
	for _, p := range n.storedPeers() {
		add(p.Address)
	}
	for _, a := range append(slices.Clone(n.config.Join), n.foundAddresses(nil)...) {
		add(a)
	}
	return addresses
}
