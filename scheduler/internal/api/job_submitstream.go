package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/auth"
)

// maxInFlight is how many jobs of one stream may wait for their commit. Further ones are read
// once some have been answered.
const maxInFlight = 4096

// SubmitStream makes many jobs. It reads requests while earlier ones are being committed, and
// sends replies in the order of the commits. The stream ends with this node's leadership; jobs
// that have no answer by then have an unknown outcome.
func (s *jobService) SubmitStream(stream grpc.BidiStreamingServer[pb.SubmitRequest, pb.SubmitReply]) error {
	term, ok := s.Store.Leading()
	if !ok {
		return raftnode.ErrNotLeader
	}
	defer context.AfterFunc(term, func() {
		auth.End(stream.Context(),
			fmt.Errorf("%w: node %s is no longer the leader, repeat the requests that have no answer",
				raftnode.ErrUnknownOutcome, s.Name))
	})()
	id := auth.From(stream.Context())
	replies := newReplyQueue()
	sent := make(chan error, 1)
	go func() {
		err := replies.sendReplies(stream)
		sent <- err
		if err != nil {
			auth.End(stream.Context(), err)
		}
	}()
	err := s.receiveSubmissions(stream, id, replies)
	replies.closeInput()
	return errors.Join(err, <-sent)
}

// receiveSubmissions proposes the jobs that arrive, until the client has no more.
func (s *jobService) receiveSubmissions(
	stream grpc.BidiStreamingServer[pb.SubmitRequest, pb.SubmitReply],
	id auth.Identity,
	replies *replyQueue,
) error {
	for {
		req, err := stream.Recv()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		if !replies.reserveSlot() {
			return nil // sendReplies returns the error
		}
		sub, err := s.prepareSubmission(id, req)
		if err != nil {
			replies.addReply(submitFailure(req.Seq, s.Forwarder.confirmRefusal(stream.Context(), err)))
			continue
		}
		seq := req.Seq
		s.Store.ProposeAsync(sub.command, func(result fsm.Result, err error) {
			sub.handleResult(result, err)
			if err != nil {
				replies.addReply(submitFailure(seq, err))
				return
			}
			replies.addReply(submitReply(seq, result))
		})
	}
}

func submitFailure(seq uint64, err error) *pb.SubmitReply {
	s := status.Convert(Status(err))
	kind := reasonFor(err)
	return &pb.SubmitReply{Seq: seq, Error: &pb.SubmitError{
		Kind: kind, Message: s.Message(),
		Retry: kind == reason.NoLeader || kind == reason.UnknownOutcome || kind == reason.Busy,
	}}
}

// replyQueue holds the replies of one stream that wait to be sent. The commit goroutine adds
// them and never blocks; the stream's sender removes them.
type replyQueue struct {
	room chan struct{} // one token for each job in flight

	mu      sync.Mutex
	ready   []*pb.SubmitReply
	waiting int  // jobs without a reply yet
	ending  bool // no more jobs will begin
	failed  chan struct{}

	wake chan struct{}
}

func newReplyQueue() *replyQueue {
	return &replyQueue{room: make(chan struct{}, maxInFlight), failed: make(chan struct{}), wake: make(chan struct{}, 1)}
}

// reserveSlot waits until one more job may be in flight, and counts it. It returns false if sending
// a reply has failed.
func (q *replyQueue) reserveSlot() bool {
	select {
	case q.room <- struct{}{}:
	case <-q.failed:
		return false
	}
	q.mu.Lock()
	q.waiting++
	q.mu.Unlock()
	return true
}

func (q *replyQueue) addReply(r *pb.SubmitReply) {
	q.mu.Lock()
	q.ready = append(q.ready, r)
	q.waiting--
	q.mu.Unlock()
	syncs.Wake(q.wake)
}

// closeInput records that no more jobs will begin.
func (q *replyQueue) closeInput() {
	q.mu.Lock()
	q.ending = true
	q.mu.Unlock()
	syncs.Wake(q.wake)
}

// sendReplies sends replies until the last one is out, or the stream is broken.
func (q *replyQueue) sendReplies(stream grpc.BidiStreamingServer[pb.SubmitRequest, pb.SubmitReply]) error {
	var batch []*pb.SubmitReply
	for range q.wake {
		last := false
		batch, last = q.takeReplies(batch[:0])
		for _, r := range batch {
			if err := stream.Send(r); err != nil {
				close(q.failed)
				return err
			}
			<-q.room
		}
		if last {
			return nil
		}
	}
	return nil
}

// takeReplies swaps the ready replies out, and reports whether they are the last.
func (q *replyQueue) takeReplies(empty []*pb.SubmitReply) (ready []*pb.SubmitReply, last bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	ready = q.ready
	q.ready = empty
	return ready, q.ending && q.waiting == 0
}
