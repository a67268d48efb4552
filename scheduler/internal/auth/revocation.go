package auth

import (
	"context"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/scheduler/internal/state"
)

// Run ends the streams of capabilities as they are revoked, until ctx ends, and calls onRevoked with
// each capability's id. It also ends those of jobs that are no longer shared, and writes the summaries of
// repeated refusals.
func (g *Guard) Run(ctx context.Context, store *state.Store, onRevoked func(capability string)) error {
	sub := store.Subscribe(fsm.CapabilityRevoked, fsm.ClientChanged, fsm.StateRestored)
	defer sub.Close()
	counts := time.Tick(refusalWindow / 6)
	defer g.auditSuppressed(time.Time{})
	var events []fsm.Event
	for {
		select {
		case <-sub.Ready():
		case now := <-counts:
			g.auditSuppressed(now)
			continue
		case <-ctx.Done():
			return nil
		}
		var lost bool
		events, lost = sub.Take(events)
		if lost {
			g.EndRevokedStreams()
		}
		for _, e := range events {
			if e.Kind == fsm.CapabilityRevoked {
				g.EndStreamsOf(e.Capability)
				onRevoked(e.Capability)
			}
		}
		g.endUnsharedStreams()
	}
}
