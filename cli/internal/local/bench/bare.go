//go:build linux

package bench

import (
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"sync"
	"time"

	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// bareService is a scheduler without any logic. Its throughput is the upper limit with which the
// real scheduler is compared. It serves the same clients and workers with the same messages and
// streams, and commits a job's three commands. It checks no capability, stores no job and plans
// nothing. It forwards logs to another node, which does not store them.
type bareService struct {
	pb.UnimplementedJobServiceServer
	pb.UnimplementedWorkerServiceServer
	*rawServer
	logs *bareLogs

	mu          sync.Mutex
	jobs        uint64 // a job and its lease have the same number
	nextSession int
	sessions    []*bareSession
	watchers    []*outbox[*pb.FinishedAttempt]
}

// bareSession queues the messages for one worker.
type bareSession struct {
	holder *pb.Holder
	*outbox[workerMessage]
}

// workerMessage is a message for a worker. Exactly one field is set.
type workerMessage struct {
	grant *pb.Grant
	ack   *pb.FinishAck
	beat  *pb.HeartbeatAck
}

// commitCommand timestamps and proposes a command, as a leader does, and calls done once it is
// committed. If the command fails, it calls fail instead, which ends the measurement.
func (b *bareService) commitCommand(c *pb.Command, fail func(error), done func()) {
	c.IssuedAtMs = time.Now().UnixMilli()
	data, err := proto.Marshal(c)
	if err != nil {
		fail(err)
		return
	}
	b.proposeCommand(data, func(_ any, err error) {
		if err != nil {
			fail(err)
			return
		}
		done()
	})
}

// SubmitStream implements pb.JobServiceServer.
func (b *bareService) SubmitStream(stream pb.JobService_SubmitStreamServer) error {
	replies := newOutbox[*pb.SubmitReply]()
	send := func(ready []*pb.SubmitReply) error {
		for _, r := range ready {
			if err := stream.Send(r); err != nil {
				return err
			}
		}
		return nil
	}
	return serveStream(stream.Context(), replies, send, func(fail func(error)) error {
		req, err := stream.Recv()
		if err != nil {
			return err
		}
		return b.submitJob(req, replies, fail)
	})
}

func (b *bareService) submitJob(req *pb.SubmitRequest, replies *outbox[*pb.SubmitReply], fail func(error)) error {
	spec, err := proto.Marshal(req.Spec)
	if err != nil {
		return err
	}
	job, to := b.nextJob()
	if to == nil {
		return errors.New("no worker is connected")
	}
	digest := sha256.Sum256(spec)
	c := &pb.Command{Op: &pb.Command_SubmitJob{SubmitJob: &pb.SubmitJob{
		Client: "load", Pool: req.Pool, Key: req.Key, Spec: spec, SpecSha256: digest[:], Slots: 1, GrantTo: to.holder.Worker,
	}}}
	b.commitCommand(c, fail, func() {
		replies.add(&pb.SubmitReply{Seq: req.Seq, Job: job, Lease: job, Worker: to.holder.Worker})
		to.add(workerMessage{grant: &pb.Grant{
			Lease:         job,
			Job:           job,
			Attempt:       1,
			Spec:          spec,
			Pool:          req.Pool,
			TimeLimitMs:   req.Spec.TimeLimitMs,
			LogLimitBytes: 256 << 20,
		}})
	})
	return nil
}

// nextJob numbers a job and assigns it to the next worker.
func (b *bareService) nextJob() (uint64, *bareSession) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.sessions) == 0 {
		return 0, nil
	}
	b.jobs++
	b.nextSession = (b.nextSession + 1) % len(b.sessions)
	return b.jobs, b.sessions[b.nextSession]
}

// WatchSettled implements pb.JobServiceServer.
func (b *bareService) WatchSettled(_ *pb.WatchSettledRequest, stream pb.JobService_WatchSettledServer) error {
	w := newOutbox[*pb.FinishedAttempt]()
	b.mu.Lock()
	b.watchers = append(b.watchers, w)
	b.mu.Unlock()
	if err := stream.SendHeader(metadata.MD{}); err != nil {
		return err
	}
	return w.sendBatches(stream.Context(), func(ended []*pb.FinishedAttempt) error {
		settled := &pb.SettledJobs{Jobs: make([]uint64, len(ended)), Outcomes: make([]pb.OutcomeKind, len(ended))}
		for i, f := range ended {
			settled.Jobs[i] = f.Lease
			settled.Outcomes[i] = f.Outcome.GetKind()
		}
		return stream.Send(settled)
	})
}

// Session implements pb.WorkerServiceServer.
func (b *bareService) Session(stream pb.WorkerService_SessionServer) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	hello := first.GetHello()
	if err := stream.Send(&pb.NodeMessage{Welcome: &pb.Welcome{
		Session: "1", Leader: b.node.Name(), LeaseTtlMs: 15_000, HeartbeatMs: 3000, ClusterId: string(b.node.ClusterID()),
		FeatureLevel: fsm.BaseLevel,
	}}); err != nil {
		return err
	}
	s := &bareSession{holder: holderOf(hello.GetPool(), hello.GetName(), hello.GetInstanceKey()), outbox: newOutbox[workerMessage]()}
	b.mu.Lock()
	b.sessions = append(b.sessions, s)
	b.mu.Unlock()
	b.workers.Add(1)
	send := func(all []workerMessage) error {
		return stream.Send(messageOf(all))
	}
	return serveStream(stream.Context(), s.outbox, send, func(fail func(error)) error {
		m, err := stream.Recv()
		if err != nil {
			return err
		}
		if m.Heartbeat != nil {
			s.add(workerMessage{beat: &pb.HeartbeatAck{Seq: m.Heartbeat.Seq}})
		}
		for _, f := range m.Finished {
			b.finishAttempt(s, f, fail)
		}
		return nil
	})
}

func holderOf(pool, name string, key []byte) *pb.Holder {
	sum := sha256.Sum256(key)
	return &pb.Holder{Pool: pool, Worker: name, KeySha256: sum[:]}
}

func messageOf(all []workerMessage) *pb.NodeMessage {
	m := &pb.NodeMessage{}
	for _, t := range all {
		switch {
		case t.grant != nil:
			m.Grants = append(m.Grants, t.grant)
		case t.ack != nil:
			m.FinishAcks = append(m.FinishAcks, t.ack)
		default:
			m.HeartbeatAck = t.beat
		}
	}
	return m
}

func (b *bareService) finishAttempt(s *bareSession, f *pb.FinishedAttempt, fail func(error)) {
	finish := &pb.FinishAttempt{Lease: f.Lease, Holder: s.holder, Outcome: f.Outcome, Facts: &pb.FinishFacts{IsRepeatable: true}}
	c := &pb.Command{MinLevel: fsm.BaseLevel, Op: &pb.Command_FinishAttempt{FinishAttempt: finish}}
	b.commitCommand(c, fail, func() {
		s.add(workerMessage{ack: &pb.FinishAck{Lease: f.Lease, Recorded: true, Outcome: f.Outcome}})
		b.mu.Lock()
		defer b.mu.Unlock()
		for _, w := range b.watchers {
			w.add(f)
		}
	})
}

// ShipLogs implements pb.WorkerServiceServer.
func (b *bareService) ShipLogs(stream pb.WorkerService_ShipLogsServer) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	holder := holderOf(first.GetHello().GetPool(), first.GetHello().GetName(), first.GetHello().GetInstanceKey())
	acks := newOutbox[*pb.LogAck]()
	send := func(all []*pb.LogAck) error {
		return stream.Send(&pb.LogDown{Acks: all})
	}
	return serveStream(stream.Context(), acks, send, func(fail func(error)) error {
		up, err := stream.Recv()
		if err != nil {
			return err
		}
		for _, o := range up.Offers {
			acks.add(&pb.LogAck{Lease: o.Lease})
		}
		for _, c := range up.Chunks {
			if c.End == nil {
				return errors.New("a log of more than one chunk")
			}
			if err := b.logs.copyLog(c, func() { b.completeLog(holder, c, acks, fail) }); err != nil {
				return err
			}
		}
		return nil
	})
}

// completeLog commits a complete log with two holders, as in a cluster of three.
func (b *bareService) completeLog(holder *pb.Holder, c *pb.LogChunk, acks *outbox[*pb.LogAck], fail func(error)) {
	self := string(b.node.ID())
	b.commitCommand(&pb.Command{Op: &pb.Command_SealLog{SealLog: &pb.SealLog{
		Lease: c.Lease, Holder: holder, Bytes: c.End.Bytes, Sha256: c.End.Sha256, Holders: []string{self, self}, Times: c.Times,
	}}}, fail, func() { acks.add(&pb.LogAck{Lease: c.Lease, Sealed: true}) })
}

// serveStream runs both directions of a stream until the caller ends it or one fails. The receiving
// goroutine ends when the handler returns, because that closes the stream.
func serveStream[T any](ctx context.Context, out *outbox[T], send func([]T) error, receive func(fail func(error)) error) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	go func() {
		for {
			if err := receive(fail); err != nil {
				fail(err)
				return
			}
		}
	}()
	if err := out.sendBatches(ctx, send); !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}
