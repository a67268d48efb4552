package leader

import (
	"context"
	"fmt"
	"time"

	"github.com/weirbuild/weir/internal/retry"
)

const (
	// maxQueuedTickets is how many console tickets may wait in a worker's outbox. Further tickets
	// are dropped, and their clients ask again.
	maxQueuedTickets = 1024
	// sessionPollInterval is how often RequestConsole checks for the session of a worker that has
	// not reconnected to this leader yet.
	sessionPollInterval = 10 * time.Millisecond
)

// RequestConsole sends a worker the ticket of a client that wants to attach, as soon as the worker
// has a session. The returned context ends with that session.
func (l *Leader) RequestConsole(ctx context.Context, pool, worker, ticket string) (session context.Context, err error) {
	for {
		t, err := l.currentTerm()
		if err != nil {
			return nil, err
		}
		s, why := t.findSession(pool, worker)
		if s != nil {
			s.endOnError(s.out.queueTicket(ticket))
			return s.ctx, nil
		}
		if retry.Sleep(ctx, sessionPollInterval) != nil {
			return nil, fmt.Errorf("%s: %w", why, ErrInterrupted)
		}
	}
}

func (o *outbox) queueTicket(ticket string) error {
	return o.updateAndWake(func() {
		if len(o.tickets) < maxQueuedTickets {
			o.tickets = append(o.tickets, ticket)
		}
	})
}
