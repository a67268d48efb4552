package state

import (
	"context"
	"fmt"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

const (
	levelTimeout      = 3 * time.Second
	levelPollInterval = 50 * time.Millisecond
)

// AwaitLevel returns once the cluster uses a feature level. The leader raises the level a moment after
// the last member has started. The error is a *fsm.Refusal if a member runs an older release or is
// down.
func (s *Store) AwaitLevel(ctx context.Context, level uint32) error {
	ctx, cancel := context.WithTimeout(ctx, levelTimeout)
	defer cancel()
	tick := time.Tick(levelPollInterval)
	for {
		r := s.checkLevel(level)
		if r == nil {
			return nil
		}
		select {
		case <-tick:
		case <-ctx.Done():
			return r
		}
	}
}

// checkCommandLevel refuses a command that not every member would understand.
func (s *Store) checkCommandLevel(c *pb.Command) *fsm.Refusal {
	if c.MinLevel < fsm.FirstGatedLevel {
		return nil
	}
	return s.checkLevel(c.MinLevel)
}

func (s *Store) checkLevel(level uint32) *fsm.Refusal {
	agreed := uint32(0)
	s.View(func(st *fsm.State) { agreed = st.FeatureLevel() })
	if agreed >= level {
		return nil
	}
	return &fsm.Refusal{Kind: fsm.Refused, Message: fmt.Sprintf(
		"this needs feature level %d, and the cluster has agreed on %d: "+
			"every member must run this version (weir raft list shows them), then try again", level, agreed)}
}
