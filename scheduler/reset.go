package scheduler

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
)

// Reset empties a stopped node and returns where its old data is. Its build logs go too: after a
// recovery they may belong to attempts whose numbers were given again.
func Reset(cfg Config, now time.Time) (kept string, err error) {
	return raftnode.Reset(cfg.DataDir, now, logsDir)
}

// MayReset asks the other nodes whether a stopped node can do without its data. An error says why
// it must keep it. Of the configuration it needs DataDir, TLSDir and Join.
func MayReset(ctx context.Context, cfg Config) error {
	if len(cfg.Join) == 0 {
		return errors.New("this node's configuration names no other node (--join), so its data may be the only copy")
	}
	reports, err := surveyOthers(ctx, cfg)
	if err != nil {
		return fmt.Errorf("the other nodes cannot be asked whether they have this node's data: %w", err)
	}
	return mayReset(raftnode.StoredNodeID(cfg.DataDir), raftnode.StoredClusterID(cfg.DataDir), reports)
}

// surveyOthers asks the nodes in the configuration, and the members that these know.
func surveyOthers(ctx context.Context, cfg Config) ([]client.NodeReport, error) {
	if len(cfg.Join) == 0 {
		return nil, nil
	}
	reports, err := survey(ctx, cfg, cfg.Join)
	if err != nil {
		return nil, err
	}
	var others []string
	for _, r := range reports {
		for _, m := range r.Status.GetMembers() {
			if m.Name != cfg.Name && !slices.Contains(cfg.Join, m.Address) && !slices.Contains(others, m.Address) {
				others = append(others, m.Address)
			}
		}
	}
	if len(others) > 0 {
		more, err := survey(ctx, cfg, others)
		if err != nil {
			return nil, err
		}
		reports = append(reports, more...)
	}
	return reports, nil
}

// mayReset demands a leader of the node's cluster. While this node is stopped, a leader needs a
// majority of the others, and that has everything that was ever acknowledged.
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
			return errors.New("the recovered cluster waits for this node's build logs: run the same 'weir server recover --member' command here as on the first survivor")
		case s.State == "leader":
			return nil
		}
	}
	switch {
	case foreign != nil:
		return fmt.Errorf("%s at %s belongs to another cluster: correct this node's --join addresses", foreign.Name, foreign.Address)
	case answered == 0:
		return errors.New("no other node with data answers, so this node's data may be the only copy: start the other nodes first")
	}
	return errors.New("the other nodes have no leader, so this node's data may be needed for a majority: start more of the other nodes first; " +
		"if a majority is lost for good, recover the node with the newest log ('weir server recover'), then reset this one")
}
