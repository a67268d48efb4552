package scheduler

import (
	"cmp"
	"context"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/protocol/timelimit"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/pb"
)

const (
	levelsRetryDelay = 100 * time.Millisecond // first pause; doubles up to levelsInterval
	levelsInterval   = 5 * time.Second
	// firstLevelTimeout is how long the leader of a new cluster takes a silent member to be slow rather
	// than down.
	firstLevelTimeout = 30 * time.Second
)

// featureLevel is the feature level that this node understands.
func (s *Server) featureLevel() uint32 { return cmp.Or(s.hooks.Level, fsm.FeatureLevel) }

// raiseLevel raises the cluster's feature level to the newest that every member understands,
// while this node leads. From then on an older program stops, with a message, when it gets this
// cluster's log.
func (s *Server) raiseLevel(leadership context.Context) error {
	backoff := retry.Backoff{Min: levelsRetryDelay, Max: levelsInterval}
	for {
		agreed := uint32(0)
		s.store.View(func(st *fsm.State) { agreed = st.FeatureLevel() })
		if agreed >= s.featureLevel() {
			return nil
		}
		if level := s.commonFeatureLevel(leadership); level > agreed {
			_, err := s.store.Propose(leadership, &pb.Command{
				Actor: &pb.Actor{Capability: "node:" + s.cfg.Name, From: s.cfg.advertisedAddress()},
				Op:    &pb.Command_SetFeatureLevel{SetFeatureLevel: &pb.SetFeatureLevel{Level: level}},
			})
			if err == nil {
				s.log.Info("raised the feature level", "level", level, "was", agreed)
			}
		}
		if retry.Sleep(leadership, backoff.Next()) != nil {
			return nil
		}
	}
}

// commonFeatureLevel returns the newest feature level that every member understands, voter or not. It
// returns 0 if a member does not answer.
func (s *Server) commonFeatureLevel(ctx context.Context) uint32 {
	members := s.peers.Members()
	if len(members) == 0 {
		return 0
	}
	level := s.featureLevel()
	for _, m := range members {
		if m.Name == s.cfg.Name {
			continue
		}
		asking, cancel := context.WithTimeout(ctx, timelimit.SlowStatus.At(s.peers.RoundTrip))
		status, err := s.statusOf(asking, m.Peer, &pb.StatusRequest{})
		cancel()
		if err != nil {
			return 0
		}
		if status.FeatureLevel <= fsm.InitialLevel {
			s.store.ExpectFirstLevel(0) // the level stays until that member is upgraded
		}
		level = min(level, status.FeatureLevel)
	}
	return level
}
