package session

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/pb"
)

// maxWatchingWindow is the reconnect window of about 1,100 workers. In a larger cluster, workers do not
// watch for a takeover. They must spread their return anyway, and each watch costs a node memory.
const maxWatchingWindow = 2500 * time.Millisecond

// takeoverWatch ends a session once another node says that it has become the leader. The worker would
// otherwise notice a silent leader only after two missed heartbeats. No follower can end a session this way.
type takeoverWatch struct {
	session    *Session
	term       uint64 // of the session's leader
	endSession context.CancelCauseFunc

	watches map[*conn]context.CancelFunc
	running sync.WaitGroup
}

// watchConns watches the nodes at the other ends of these connections, and no others.
func (w *takeoverWatch) watchConns(ctx context.Context, spares connSet) {
	outdated := w.watches
	w.watches = map[*conn]context.CancelFunc{}
	for addr, c := range spares {
		if stop, ok := outdated[c]; ok {
			w.watches[c] = stop
			delete(outdated, c)
			continue
		}
		ctx, stop := context.WithCancel(ctx)
		w.watches[c] = stop
		w.running.Go(func() { w.watchNode(ctx, addr, c) })
	}
	for _, stop := range outdated {
		stop()
	}
}

func (w *takeoverWatch) watchNode(ctx context.Context, addr string, c *conn) {
	ctx = withCallMetadata(ctx, w.session.Capability(), w.session.cluster)
	backoff := retry.Backoff{Min: time.Second, Max: spareRetryDelay}
	for {
		answers, err := pb.NewWorkerServiceClient(c).AwaitTakeover(ctx, &pb.AwaitTakeoverRequest{Term: w.term})
		if err == nil {
			_, err = answers.Recv()
		}
		if err == nil {
			w.endSession(&redirectError{leader: addr, why: "another node has been elected"})
			return
		}
		if status.Code(err) == codes.Unimplemented || retry.Sleep(ctx, backoff.Next()) != nil {
			return
		}
	}
}
