package files

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/raftnode"
)

const (
	// stragglerTimeout is how long the remaining copies may wait for a slot once a piece is
	// durable. A copy that has started continues. The copies that never start are made later by
	// refillDisk.
	stragglerTimeout   = 2 * time.Second
	hedgeCheckInterval = 100 * time.Millisecond
)

// replicateSpool stores a piece on all members, and returns when enough of them have it. It closes the spool
// when the last copy has ended.
func (s *Service) replicateSpool(ctx context.Context, sp *spool, l layout) error {
	queueing, cancel := context.WithCancel(s.background)
	defer time.AfterFunc(stragglerTimeout, cancel) // the timer starts when this function returns
	heard := func(id raftnode.NodeID) time.Time { return s.Bulk.Line(string(id)).Heard }
	plan := newSpread(l, l.ruleFor(sp.piece.bundle), sp.written, &s.pushSpeeds, heard)
	verdict := make(chan error, 1)
	s.stragglers.Go(func() {
		defer sp.close()
		s.runSpread(queueing, sp, plan, verdict)
	})
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case err := <-verdict:
		return err
	}
}

// runSpread makes the copies that plan asks for. It sends exactly one value to verdict: as soon as
// the piece is durable, or when it is clear that it will not be.
func (s *Service) runSpread(queueing context.Context, sp *spool, plan *spread, verdict chan<- error) {
	type result struct {
		node raftnode.NodeID
		err  error
	}
	results := make(chan result, len(plan.members))
	check := time.Tick(hedgeCheckInterval)
	failures := map[raftnode.NodeID]error{}
	for isDurable := false; ; {
		for queueing.Err() == nil {
			t, ok := plan.beginNext(time.Now())
			if !ok {
				break
			}
			s.stragglers.Go(func() { results <- result{t.to.ID, s.copySpool(queueing, sp, t)} })
		}
		if !isDurable && plan.isDurable(time.Now()) {
			isDurable = true
			verdict <- s.checkNotCutOff(queueing, plan)
		}
		if len(plan.running) == 0 {
			if !isDurable {
				verdict <- tooFewCopies(sp.piece, plan.rule, failures)
			}
			return
		}
		select {
		case <-check:
		case r := <-results:
			plan.endTransfer(r.node, r.err == nil, time.Now())
			if r.err != nil {
				failures[r.node] = r.err
			}
		}
	}
}

// checkNotCutOff refuses a piece whose copies are all in one zone if this node is cut off from the
// leader. Another node may then be able to reach a second zone.
func (s *Service) checkNotCutOff(ctx context.Context, plan *spread) error {
	if !plan.rule.lacksZone(plan.holders) {
		return nil
	}
	return s.catchUp(ctx)
}

// tooFewCopies explains why a piece is not durable.
func tooFewCopies(p pieceID, rule copyRule, failures map[raftnode.NodeID]error) error {
	var texts []string
	for _, id := range rule.counted {
		if err := failures[id]; err != nil {
			texts = append(texts, err.Error())
		}
	}
	slices.Sort(texts)
	why, advice := rule.judgeFailures(failures)
	return refusal(why, "store %v: it must be on %d of the nodes, but %s: %s", p, rule.needed, strings.Join(texts, "; "), advice)
}

// copySpool stores a piece on one member, which may be this node.
func (s *Service) copySpool(queueing context.Context, sp *spool, t transfer) (err error) {
	if t.to.ID == s.node.ID() {
		return sp.keepOnDisk()
	}
	if t.fetchFrom != nil {
		err = s.askToFetch(queueing, sp.piece, t)
	} else {
		err = s.pushSpool(queueing, sp, t.to.ID)
	}
	switch {
	case err == nil:
		return nil
	case status.Code(err) == codes.ResourceExhausted:
		return refusal(reason.Full, "%s", status.Convert(err).Message())
	case hasReason(err, reason.StoreBroken):
		return refusal(reason.StoreBroken, "%s", status.Convert(err).Message())
	default:
		return fmt.Errorf("node %s did not take it (%s)", t.to.Name, status.Convert(err).Message())
	}
}

// askToFetch returns once a member has fetched a piece from its holders.
func (s *Service) askToFetch(ctx context.Context, p pieceID, t transfer) error {
	first := &pb.PutPieceRequest{Ref: p.ref(), Local: true, Record: selectSmallRecord(p.bundle), FetchFrom: convertIDs[string](t.fetchFrom)}
	return s.putOnPeer(ctx, t.to.ID, func(stream pb.FileService_PutPieceClient) error { return stream.Send(first) })
}

// pushSpool sends a piece to a member. queueing limits only the wait for a slot; the transfer then
// continues as long as it makes progress.
func (s *Service) pushSpool(queueing context.Context, sp *spool, to raftnode.NodeID) error {
	release, err := s.pushes.acquire(queueing, string(to))
	if err != nil {
		return err
	}
	defer release()
	ctx, watch := s.watchPeer(s.background, to, stallTimeout)
	defer watch.stop()
	err = s.putOnPeer(ctx, to, func(stream pb.FileService_PutPieceClient) error {
		if err := stream.Send(&pb.PutPieceRequest{Ref: sp.piece.ref(), Local: true, Record: selectSmallRecord(sp.piece.bundle)}); err != nil {
			return err
		}
		return sendChunks(sp.newReader(), func(data []byte) error {
			watch.noteProgress()
			s.metrics.sent.Add(float64(len(data)))
			return stream.Send(&pb.PutPieceRequest{Data: data})
		})
	})
	if err != nil {
		s.pushSpeeds.noteFailure(to, time.Now())
	}
	return err
}

func (s *Service) putOnPeer(ctx context.Context, to raftnode.NodeID, send func(pb.FileService_PutPieceClient) error) error {
	conn, err := s.Bulk.Conn(string(to))
	if err != nil {
		return err
	}
	stream, err := pb.NewFileServiceClient(conn).PutPiece(ctx)
	if err != nil {
		return err
	}
	if err = send(stream); err == nil || err == io.EOF {
		// io.EOF means that the other node ended the stream; CloseAndRecv returns why
		_, err = stream.CloseAndRecv()
	}
	return err
}
