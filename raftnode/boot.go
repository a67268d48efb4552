package raftnode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"uuid"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/internal/protocol/statustext"
	"github.com/weirbuild/weir/internal/protocol/timelimit"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/raftnode/internal/identity"
	"github.com/weirbuild/weir/raftnode/internal/transport"
)

// This file finds the cluster of a node that starts without data. The node asks the nodes at its join
// addresses, again and again, until one of these happens:
//
//   - Another node belongs to a cluster. This node adopts that cluster's id.
//   - A cluster that already lists this node connects to it. That is an invitation, and the node adopts the
//     id too.
//   - All nodes have answered, none has data, and there are as many as expected. The node with the lowest
//     id then creates the cluster. It first sends the others a claim, by which each promises to join no
//     other new cluster for claimTimeout.

// bootstrapPollInterval is how often a node without data asks the other nodes for their cluster.
const bootstrapPollInterval = 300 * time.Millisecond

// claimTimeout is how long a node without data keeps its promise to join a new cluster.
const claimTimeout = 10 * time.Second

// helloAnswer is another node's answer to the Hello call, which a node without data uses to find
// its cluster.
type helloAnswer struct {
	address string
	err     error
	peer    Peer
	cluster ClusterID // empty: the answering node has no data either
	expect  int       // its --bootstrap-expect
	says    string    // its status or its reason for a refusal, in one line
	timings *timings
}

// bootstrapDecision is the next step of a node without data. Either it joins the cluster in join,
// or it creates a cluster with the peers in make, or it waits for the reason in waits.
type bootstrapDecision struct {
	join   ClusterID
	make   []Peer
	waits  string
	refuse error // a mistake in the configuration: waiting does not help
}

// bootstrapOrJoin returns once the node belongs to a cluster. It returns at once for a node that
// already has Raft data.
func (n *Node) bootstrapOrJoin(ctx context.Context) error {
	if n.hasState || n.currentClusterID() != "" {
		return nil
	}
	if expect := n.config.BootstrapExpect; expect > 0 && expect%2 == 0 {
		n.log.Warn("an even number of nodes survives no more failures than one node fewer: use 3 or 5 nodes",
			"bootstrap-expect", expect, "survives", (expect-1)/2)
	}
	logFilter := repeatFilter{after: time.Minute}
	for {
		if cluster, byHand := n.pendingInvitation(); cluster != "" {
			if byHand { // an operator has added this node, so it must not ask for a vote by itself
				if err := n.store.MarkAddedByHand(); err != nil {
					return err
				}
			}
			return n.adoptCluster(cluster)
		}
		answers := n.queryJoinAddresses(ctx)
		d := decideBootstrap(n.self, n.config.BootstrapExpect, n.profiles.own, answers)
		switch {
		case d.refuse != nil:
			return d.refuse
		case d.join != "":
			return n.adoptCluster(d.join)
		case d.make != nil:
			if err := n.makeCluster(ctx, d.make); err == nil {
				return nil
			} else {
				d.waits = err.Error()
			}
		}
		report := describeWait(d.waits, answers)
		n.setBootReport(report)
		if report != "" && logFilter.shouldLog(withoutNumbers(report)) {
			n.log.Info("waiting for a cluster", "report", report)
		}
		select {
		case <-time.After(bootstrapPollInterval):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// decideBootstrap decides from the other nodes' answers whether a node without data joins a
// cluster, creates one or waits. It is a pure function, so the same answers give the same decision
// on every node.
func decideBootstrap(self Peer, expect int, own *timings, answers []helloAnswer) bootstrapDecision {
	known := map[ClusterID]string{} // the clusters that were found, each with the address of a member
	emptyNodes := []Peer{self}      // the nodes without data
	silentCount := 0                // the nodes that have not answered
	mismatch := ""                  // how the settings of a node without data differ from this node's
	for _, a := range answers {
		switch {
		case a.err != nil:
			silentCount++
		case a.peer.ID == self.ID:
		case a.cluster != "":
			known[a.cluster] = a.address
		case a.peer.Name == self.Name:
			return bootstrapDecision{
				refuse: configError("%s is also named %q: every node needs its own name and certificate", a.address, a.peer.Name),
			}
		case expect > 0 && a.expect > 0 && a.expect != expect:
			mismatch = fmt.Sprintf("%s expects %d nodes, this node expects %d: start all nodes with the same --bootstrap-expect",
				a.peer, a.expect, expect)
		case own.differsFrom(a.timings):
			mismatch = fmt.Sprintf("node %s runs profile %s, this node runs %s: %s", a.peer, a.timings, own, profileMismatchHint)
		case !slices.ContainsFunc(emptyNodes, func(p Peer) bool { return p.ID == a.peer.ID }):
			emptyNodes = append(emptyNodes, a.peer)
		}
	}

	// A recovery gives a cluster a new id. Ignore nodes that still have the id from before.
	maps.DeleteFunc(known, func(old ClusterID, _ string) bool {
		for other := range known {
			if identity.IsRecoveryOf(other, old) {
				return true
			}
		}
		return false
	})
	if len(known) > 1 {
		return bootstrapDecision{waits: fmt.Sprintf("the join addresses belong to %d different clusters: keep those of one cluster", len(known))}
	}
	for cluster := range known { // there is at most one
		return bootstrapDecision{join: cluster}
	}
	if mismatch != "" {
		return bootstrapDecision{waits: mismatch}
	}
	return decideNewCluster(self, expect, emptyNodes, silentCount)
}

// decideNewCluster decides to create a cluster only when every listed node has answered that it has
// no data. A silent node may hold the data of a cluster whose other nodes have lost theirs.
func decideNewCluster(self Peer, expect int, emptyNodes []Peer, silentCount int) bootstrapDecision {
	switch {
	case expect == 0 && silentCount == 0 && len(emptyNodes) == 1:
		return bootstrapDecision{
			waits: fmt.Sprintf(
				"no other node is known: add this node to a cluster with 'weir raft add %s %s --name %s', "+
					"or start it with --join", self.ID, self.Address, self.Name),
		}
	case expect == 0:
		return bootstrapDecision{
			waits: "no node at a join address belongs to a cluster yet, and this node does not create one without --bootstrap-expect",
		}
	case silentCount > 0:
		return bootstrapDecision{
			waits: "a new cluster is made only after every join address has answered: " +
				"start the silent nodes; if one is permanently gone " +
				"and no node holds data that you need, remove its address from --join on all nodes",
		}
	case len(emptyNodes) < expect:
		return bootstrapDecision{
			waits: fmt.Sprintf("found %d of the %d expected nodes: start the others, or add their addresses to --join",
				len(emptyNodes), expect),
		}
	}
	slices.SortFunc(emptyNodes, func(a, b Peer) int { return strings.Compare(string(a.ID), string(b.ID)) })
	if emptyNodes[0].ID != self.ID {
		return bootstrapDecision{waits: fmt.Sprintf("waiting for %s to make the cluster", emptyNodes[0])}
	}
	return bootstrapDecision{make: emptyNodes}
}

// answerSeparator precedes each answer in the text of describeWait.
const answerSeparator = "; "

// describeWait returns the reason for waiting, followed by the answer of each node.
func describeWait(waits string, answers []helloAnswer) string {
	var b strings.Builder
	b.WriteString(waits)
	for _, a := range answers {
		b.WriteString(answerSeparator)
		switch code := status.Code(a.err); {
		case a.err == nil:
			fmt.Fprintf(&b, "%s says %.500q", cmp.Or(a.peer, Peer{Address: a.address}), a.says)
		case code == codes.Unavailable || code == codes.DeadlineExceeded:
			fmt.Fprintf(&b, statustext.CannotReach+"%s: %s", a.address, client.Brief(a.err))
		default:
			fmt.Fprintf(&b, "%s refused: %s", a.address, status.Convert(a.err).Message())
		}
	}
	return b.String()
}

// adoptCluster makes this node part of a cluster.
func (n *Node) adoptCluster(cluster ClusterID) error {
	if err := n.store.SetClusterID(cluster); err != nil {
		return err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.clusterID = cluster
	return nil
}

// acceptClaim makes this node, which has no data, promise to join a cluster that is being created.
// The node agrees to one cluster at a time, so that two clusters cannot be created with the same
// nodes.
func (n *Node) acceptClaim(cluster ClusterID) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.clusterID != "" || n.hasState {
		return fmt.Errorf("this node belongs to cluster %s", n.clusterID)
	}
	if n.promisedCluster != "" && n.promisedCluster != cluster && time.Since(n.promisedAt) < claimTimeout {
		return fmt.Errorf("this node has just agreed to join cluster %s", n.promisedCluster)
	}
	n.promisedCluster = cluster
	n.promisedAt = time.Now()
	return nil
}

// recordInvitation records that a cluster lists this node as a member although the node has no data
// yet, as after an operator has added it. It always returns an error, so that the member that
// connected tries again.
func (n *Node) recordInvitation(cluster ClusterID) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.promisedCluster != "" && n.promisedCluster != cluster && time.Since(n.promisedAt) < claimTimeout {
		return fmt.Errorf("this node has just agreed to join cluster %s", n.promisedCluster)
	}
	n.invited = cluster
	return errors.New("this node is still joining")
}

// pendingInvitation returns the cluster that lists this node as a member, or "". byHand is true if
// an operator added the node, and false if it is one of the cluster's first nodes and had promised
// to join.
func (n *Node) pendingInvitation() (cluster ClusterID, byHand bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.invited, n.promisedCluster != n.invited
}

// makeCluster asks all peers to agree, writes the first log entry, and then stores the
// cluster's id. Only then does this node report the id to others.
func (n *Node) makeCluster(ctx context.Context, voters []Peer) error {
	begun := time.Now()
	n.mu.Lock()
	cluster := n.promisedCluster // reuse the cluster id of an earlier attempt
	n.mu.Unlock()
	if cluster == "" {
		cluster = ClusterID(uuid.New().String())
	}
	if err := n.acceptClaim(cluster); err != nil {
		return err
	}
	ask, cancel := context.WithTimeout(ctx, timelimit.Claim.At(n.roundTrip))
	defer cancel()
	var clusterClaims errgroup.Group
	for _, v := range voters {
		if v.ID == n.self.ID {
			continue
		}
		clusterClaims.Go(func() error {
			if err := n.stream.SendRequest(ask, v, transport.ForClaim, cluster); err != nil {
				return fmt.Errorf("%s did not agree to join the new cluster: %w", v, err)
			}
			return nil
		})
	}
	if err := clusterClaims.Wait(); err != nil {
		return err
	}
	if time.Since(begun) > claimTimeout/2 { // the promises must last until the cluster exists
		return errors.New("the other nodes took too long to agree to join the new cluster")
	}
	var c raft.Configuration
	for _, v := range voters {
		c.Servers = append(c.Servers, raft.Server{ID: raft.ServerID(v.ID), Address: identity.RaftAddress(v)})
	}
	if err := raft.BootstrapCluster(n.raftConfig(nil), n.store.Log(), n.store.Stable(), n.store.Snapshots, nil, c); err != nil {
		return fmt.Errorf("write the first entry: %w", err)
	}
	n.log.Info("made a new cluster", "cluster", cluster, "voters", fmt.Sprint(voters))
	return n.adoptCluster(cluster)
}

// setBootReport sets the text by which the node's status says what the node waits for; "": nothing.
func (n *Node) setBootReport(report string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.boot = report
}
