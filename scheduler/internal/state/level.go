package state

import (
	"context"
	"fmt"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/protocol/timelimit"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

const levelPollInterval = 50 * time.Millisecond

// AwaitLevel returns once the cluster uses a feature level. The leader raises the level a moment after
// the last member has started. The error is a *fsm.Refusal if a member runs an older release or is
// down. While a new cluster agrees on its first level, the refusal is only temporary.
func (s *Store) AwaitLevel(ctx context.Context, level uint32) error {
	ctx, cancel := context.WithTimeout(ctx, timelimit.Level.At(s.roundTrip))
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

// ExpectFirstLevel says for how long this leader expects to raise a new cluster's feature level. Until
// then, callers that need a higher level are asked to try again.
func (s *Store) ExpectFirstLevel(within time.Duration) {
	s.firstLevelDue.Store(int64(s.monotonicTime() + within))
}

func (s *Store) isFirstLevelPending(agreed uint32) bool {
	return agreed <= fsm.InitialLevel && s.monotonicTime() < time.Duration(s.firstLevelDue.Load())
}

func firstLevelRefusal() *fsm.Refusal {
	return &fsm.Refusal{Kind: reason.Busy, Message: "the cluster is new, and not all of its nodes have told the leader their release yet: " +
		"try again in a moment (weir raft list shows the nodes)"}
}

// SettledLevel returns the cluster's feature level, for decisions that last. In a new cluster it waits
// for the members to agree on one, and returns a temporary refusal if that takes long.
func (s *Store) SettledLevel(ctx context.Context) (uint32, error) {
	ctx, cancel := context.WithTimeout(ctx, timelimit.Level.At(s.roundTrip))
	defer cancel()
	for {
		if agreed := s.agreedLevel(); !s.isFirstLevelPending(agreed) {
			return agreed, nil
		}
		if retry.Sleep(ctx, levelPollInterval) != nil {
			return 0, firstLevelRefusal()
		}
	}
}

func (s *Store) agreedLevel() (agreed uint32) {
	s.View(func(st *fsm.State) { agreed = st.FeatureLevel() })
	return agreed
}

// checkCommandLevel refuses a command that not every member would understand.
func (s *Store) checkCommandLevel(c *pb.Command) *fsm.Refusal {
	if c.MinLevel < fsm.FirstGatedLevel {
		return nil
	}
	return s.checkLevel(c.MinLevel)
}

func (s *Store) checkLevel(level uint32) *fsm.Refusal {
	agreed := s.agreedLevel()
	if agreed >= level {
		return nil
	}
	if s.isFirstLevelPending(agreed) {
		return firstLevelRefusal()
	}
	return &fsm.Refusal{Kind: fsm.Refused, Message: fmt.Sprintf(
		"this needs feature level %d, and the cluster has agreed on %d: "+
			"every member must run this version (weir raft list shows them), then try again", level, agreed)}
}
