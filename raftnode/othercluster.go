package raftnode

import (
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/raftnode/internal/identity"
)

// recoveryCheckInterval is how often a node looks for a recovery of its cluster that it has missed.
const recoveryCheckInterval = 5 * time.Second

// startupPeriod is how long after its start a node repeats a first query that has timed out. Later, a join
// address may have been given to another cluster, which must not stop a node that works.
const startupPeriod = time.Minute

// compareClusters asks the other nodes which cluster they belong to. It sends an error that stops the node
// if a join address belongs to another cluster at startup, or if the cluster is ever recovered without this
// node.
func (n *Node) compareClusters(ctx context.Context, foreign chan<- error) {
	again := time.NewTicker(recoveryCheckInterval)
	defer again.Stop()
	logFilter := repeatFilter{after: time.Hour}
	begun := time.Now()
	undecided := n.joinAddresses() // every query to these has timed out so far
	for first := true; ; first = false {
		answers := n.queryClusters(ctx)
		err := n.compareAnswers(answers, undecided, &logFilter)
		undecided = slices.DeleteFunc(undecided, func(address string) bool {
			return time.Since(begun) > startupPeriod || !hasTimedOut(answers, address)
		})
		if err != nil {
			foreign <- err
			return // n.compared may stay open, so a node that has just started never leads
		}
		if first {
			close(n.compared)
		}
		select {
		case <-again.C:
		case <-ctx.Done():
			return
		}
	}
}

// awaitClusterComparison waits until the other nodes have been asked which cluster they belong to.
// Without this wait, members from before a recovery that come back together could elect a leader
// that briefly accepts commands.
func (n *Node) awaitClusterComparison(term context.Context) bool {
	select {
	case <-n.compared:
		return true
	case <-term.Done():
		return false
	}
}

func hasTimedOut(answers []helloAnswer, address string) bool {
	return slices.ContainsFunc(answers, func(a helloAnswer) bool {
		return a.address == address && status.Code(a.err) == codes.DeadlineExceeded
	})
}

// queryClusters asks all known addresses but the leader's. A leader that this node hears is in its cluster,
// and already gets a new connection for each probe.
func (n *Node) queryClusters(ctx context.Context) []helloAnswer {
	leader, _ := n.Leader()
	addresses := slices.DeleteFunc(n.joinAddresses(), func(a string) bool { return a == leader.Address })
	answers := make([]helloAnswer, len(addresses))
	var asking sync.WaitGroup
	for i, address := range addresses {
		asking.Go(func() { answers[i] = n.queryIdentity(ctx, address) })
	}
	asking.Wait()
	return answers
}

func (n *Node) compareAnswers(answers []helloAnswer, undecided []string, logFilter *repeatFilter) error {
	own := n.currentClusterID()
	for _, a := range answers {
		starting := slices.Contains(undecided, a.address)
		switch {
		case a.cluster == "" || a.cluster == own:
		case identity.IsRecoveryOf(a.cluster, own) && n.raft.Load().LastIndex() == 0:
			// this node has no log, and was only waiting for its cluster to get a leader
			n.log.Info("the cluster was recovered; joining it", "cluster", a.cluster)
			return n.adoptCluster(a.cluster)
		case identity.IsRecoveryOf(a.cluster, own):
			return configError("data directory %s: %w: the cluster lost its majority and was recovered, and this node's data is from before: "+
				"if 'weir server recover --member' listed this node, run the same command here, "+
				"otherwise 'weir server reset'; then start the node (%s has cluster id %s, this node %s)",
				n.config.DataDir, ErrWrongCluster, a.peer, a.cluster, own)
		case identity.IsRecoveryOf(own, a.cluster) && !logFilter.shouldLog(a.peer.Name):
		case identity.IsRecoveryOf(own, a.cluster):
			n.log.Warn("a node still runs with data from before this cluster was recovered: run 'weir server reset' there", "node", a.peer)
		case starting && a.cluster.Origin() == own.Origin():
			return configError("data directory %s: %w: the cluster was recovered both here and on %s: "+
				"keep one of the two, and run 'weir server reset' on the other",
				n.config.DataDir, ErrWrongCluster, a.peer)
		case starting && slices.Contains(n.config.Join, a.address):
			return configError("data directory %s: %w: %s belongs to cluster %s, this node to cluster %s: "+
				"correct this node's --join addresses, or move its data directory away",
				n.config.DataDir, ErrWrongCluster, a.peer, a.cluster, own)
		}
	}
	return nil
}
