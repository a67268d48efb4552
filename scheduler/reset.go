package scheduler

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/state"
)

// Reset empties a stopped node's data directory, and returns where it has moved the old data. It
// moves the build logs too, since after a recovery their job and attempt numbers may have been
// reused.
func Reset(cfg Config, now time.Time) (kept string, err error) {
	return raftnode.Reset(cfg.DataDir, now, logsDir)
}

// MayReset asks the other nodes whether a stopped node can do without its data. An error explains why
// it must keep the data; a warning explains what may prevent it from rejoining. It uses only
// DataDir, TLSDir and Join from the configuration.
func MayReset(ctx context.Context, cfg Config) (warning string, err error) {
	if len(cfg.Join) == 0 {
		return "", errors.New("this node's configuration names no other node (--join), so its data may be the only copy: " +
			"after a reset, only a backup brings it back")
	}
	reports, err := surveyOthers(ctx, cfg)
	if err != nil {
		return "", fmt.Errorf("the other nodes cannot be asked whether they have this node's data: %w", err)
	}
	return describeOutdatedJoin(cfg.Join, reports), mayReset(raftnode.StoredNodeID(cfg.DataDir),
		raftnode.StoredClusterID(cfg.DataDir), reports)
}

// describeOutdatedJoin returns a warning if nodes answer, but none at a join address.
func describeOutdatedJoin(join []string, reports []client.NodeReport) string {
	var found []string
	for _, r := range reports {
		if r.Status.GetClusterId() == "" {
			continue
		}
		if slices.Contains(join, r.Address) {
			return ""
		}
		found = append(found, r.Address)
	}
	if len(found) == 0 {
		return ""
	}
	return "no node of the cluster answers at a join address: put " + strings.Join(found, ", ") + " into --join before you start this node"
}

// CountJobs returns how many jobs the state of a stopped node has, and the last entry of its log.
func CountJobs(cfg Config) (jobs int, last raftnode.LogEnd, err error) {
	data, err := state.OpenSurvivor(raftnode.Config{DataDir: cfg.DataDir, LogStore: cfg.LogStore})
	if err != nil {
		return 0, last, err
	}
	for range data.State().AllJobs() {
		jobs++
	}
	return jobs, raftnode.LogEnd{Term: data.LastTerm, Index: data.Last}, data.Close()
}

// mayReset requires the node's cluster to have a leader. While this node is stopped, a leader needs a
// majority made up of other nodes, and such a majority has every acknowledged entry.
func mayReset(self raftnode.NodeID, own raftnode.ClusterID, reports []client.NodeReport) error {
	answered := 0
	var foreign *pb.NodeStatus
	for _, r := range reports {
		s := r.Status
		if s == nil || s.ClusterId == "" {
			continue
		}
		answered++
		_, recovered := raftnode.ClusterID(s.ClusterId).RecoveredFrom(own)
		switch {
		case own != "" && own.Origin() != raftnode.ClusterID(s.ClusterId).Origin():
			foreign = s
		case recovered && slices.ContainsFunc(s.Members, func(m *pb.Member) bool { return m.NodeId == string(self) }):
			return errors.New(
				"the recovered cluster waits for this node's build logs: " +
					"run the same 'weir server recover --member' command here as on the first survivor, " +
					"unless that says that this node is damaged")
		case s.State == statename.NodeLeader:
			return nil
		}
	}
	switch {
	case foreign != nil:
		return fmt.Errorf("%s at %s belongs to another cluster: correct this node's --join addresses", foreign.Name, foreign.Address)
	case answered == 0:
		return errors.New("no other node with data answers, so this node's data may be the only copy: " +
			"start the other nodes first; if they have moved, put their new addresses into --join")
	}
	return errors.New("the other nodes have no leader, so this node's data may be needed for a majority: " +
		"start more of the other nodes first; " +
		"if a majority is permanently lost, recover the node with the newest log ('weir server recover'), then reset this one")
}
