package files

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/raftnode"
)

// maxStallTime is how long a transfer may make no progress while other bytes still arrive from the
// same peer.
const maxStallTime = 5 * time.Minute

var errStalled = errors.New("the transfer has stalled")

// peerWatch ends a transfer with another node that has stalled. On a slow link one message may take long, so a
// transfer goes on while any bytes arrive from that node.
type peerWatch struct {
	progressAt atomic.Pointer[time.Time]
	cancel     context.CancelCauseFunc
	watching   sync.WaitGroup
}

func (s *Service) watchPeer(ctx context.Context, id raftnode.NodeID, timeout time.Duration) (context.Context, *peerWatch) {
	w := &peerWatch{}
	ctx, w.cancel = context.WithCancelCause(ctx)
	w.noteProgress()
	w.watching.Go(func() {
		for retry.Sleep(ctx, keepAliveInterval) == nil {
			still := time.Since(*w.progressAt.Load())
			if still > maxStallTime || (still > timeout && !s.isSending(id)) {
				w.cancel(errStalled)
			}
		}
	})
	return ctx, w
}

func (w *peerWatch) noteProgress() { w.progressAt.Store(new(time.Now())) }

func (w *peerWatch) stop() {
	w.cancel(nil)
	w.watching.Wait()
}

// isSending reports whether bytes have recently arrived from a member. The period is long enough
// for a lost packet to be retransmitted.
func (s *Service) isSending(id raftnode.NodeID) bool {
	return time.Since(s.Bulk.Line(string(id)).Heard) < 2*quietTimeout
}
