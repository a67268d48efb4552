package leader

import (
	"context"
	"time"

	"github.com/weirbuild/weir/proto/pb"
)

// A leader renews and grants leases only while a majority confirms it; docs/design/leases.md says what follows
// from that. A message waits for its confirmation, so a leader that is only slow loses no lease.

// oldestConfirmation returns the time after which a request must have been sent to confirm this leader now.
// trackHold allows for the same timeout.
func (t *term) oldestConfirmation() time.Time { return time.Now().Add(-t.config.Election) }

// confirmWelcome returns an error unless this leader may welcome a worker, which renews the worker's leases. It gives
// up when Raft would have stepped down, so that the worker tries another node.
func (t *term) confirmWelcome(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, max(2*t.config.Election, time.Second))
	defer cancel()
	if t.store.Node().AwaitConfirmation(ctx, t.number, t.oldestConfirmation()) != nil {
		return errLeadershipLost
	}
	return nil
}

// confirmMessage waits until a message's acknowledgement and grants may be sent. It returns false if the session or
// the term has ended, and so for all later grants too.
func (s *session) confirmMessage(m *pb.NodeMessage) bool {
	if m.HeartbeatAck == nil && len(m.Grants) == 0 {
		return true
	}
	since := s.term.oldestConfirmation()
	if len(m.Grants) > 0 && s.begunAt.After(since) {
		// The worker may come from a newer leader, which has declared these grants undelivered.
		since = s.begunAt
	}
	return s.ctx.Err() == nil && s.term.store.Node().AwaitConfirmation(s.ctx, s.term.number, since) == nil
}
