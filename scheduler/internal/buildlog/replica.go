package buildlog

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"google.golang.org/grpc"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
)

// receiver stores the copies that the leader sends to this node over one stream.
type receiver struct {
	s       *Service
	voucher uint64             // identifies this stream to the store, which trusts the leader's digests
	gapped  map[store.Key]bool // logs with a gap that was reported and is not yet filled
	wake    chan struct{}

	mu      sync.Mutex
	answers []*pb.LogReplicaAck // ready to be sent
	syncing []store.Key         // acknowledged after the next sync
}

// ReplicateLogs stores the pieces that the leader sends. It acknowledges a whole log, or a piece that
// asks for it, once it is on disk; pending acknowledgements share a sync. For a piece that leaves a gap,
// it answers once with the offset at which to continue.
func (s *Service) ReplicateLogs(stream grpc.BidiStreamingServer[pb.LogReplicas, pb.LogReplicaAcks]) error {
	r := &receiver{s: s, voucher: s.vouchers.Add(1), gapped: make(map[store.Key]bool), wake: make(chan struct{}, 1)}
	ended := make(chan error, 1)
	// The goroutine ends when the handler returns, which ends the stream.
	go func() { ended <- r.receivePieces(stream) }()
	return r.sendAcks(stream, ended)
}

func (r *receiver) receivePieces(stream grpc.BidiStreamingServer[pb.LogReplicas, pb.LogReplicaAcks]) error {
	for {
		msg, err := stream.Recv()
		if err != nil {
			return err
		}
		if err := r.storePieces(msg.Logs); err != nil {
			return err
		}
		syncs.Wake(r.wake)
	}
}

// storePieces stores pieces in their order, with few writes. An error means that this node's disk
// fails.
func (r *receiver) storePieces(pieces []*pb.LogReplica) error {
	from := 0
	for i, p := range pieces {
		if !p.Drop {
			continue
		}
		if err := r.writePieces(pieces[from:i]); err != nil {
			return err
		}
		r.dropLog(store.Key{Job: p.Job, Attempt: p.Attempt})
		from = i + 1
	}
	return r.writePieces(pieces[from:])
}

func (r *receiver) dropLog(k store.Key) {
	if err := r.s.dropCopy(k); err != nil {
		r.queueAck(&pb.LogReplicaAck{Job: k.Job, Attempt: k.Attempt, Error: err.Error()})
	}
	delete(r.gapped, k)
}

func (r *receiver) writePieces(pieces []*pb.LogReplica) error {
	parts := make([]store.Piece, len(pieces))
	for i, p := range pieces {
		parts[i] = store.Piece{
			Key:     store.Key{Job: p.Job, Attempt: p.Attempt},
			Offset:  p.Offset,
			Data:    p.Data,
			Packed:  p.Packed,
			Voucher: r.voucher,
		}
		if len(p.SealSha256) == len(store.Digest{}) {
			parts[i].End = &store.End{Bytes: p.SealBytes, Digest: store.Digest(p.SealSha256)}
		}
	}
	var synced []store.Key
	for i, w := range r.s.Disk.Put(parts) {
		if errors.Is(w.Err, store.ErrExpired) {
			w = r.s.putAgain(parts[i])
		}
		sync, err := r.handleWriteResult(parts[i], w)
		if err != nil {
			return err
		}
		if sync || (w.Err == nil && pieces[i].Sync) {
			synced = append(synced, parts[i].Key)
		}
	}
	r.afterSync(synced)
	return nil
}

// handleWriteResult handles the outcome of storing a piece. sync means that the leader is waiting
// for the piece to be on disk.
func (r *receiver) handleWriteResult(p store.Piece, w store.Written) (sync bool, err error) {
	k := p.Key
	switch {
	case errors.Is(w.Err, store.ErrGap):
		if !r.gapped[k] {
			r.gapped[k] = true
			r.queueAck(&pb.LogReplicaAck{Job: k.Job, Attempt: k.Attempt, Gap: true, Stored: w.End})
		}
		return false, nil
	case errors.Is(w.Err, store.ErrComplete), errors.Is(w.Err, store.ErrMismatch), isLogMissing(w.Err):
		r.queueAck(&pb.LogReplicaAck{Job: k.Job, Attempt: k.Attempt, Error: w.Err.Error()})
		return false, nil
	case w.Err != nil:
		r.s.recordWriteResult(w.Err)
		return false, fmt.Errorf("store the copy of the %s: %w", logName(k), w.Err)
	}
	r.s.recordWriteResult(nil)
	delete(r.gapped, k)
	n, _ := p.Len() // cannot fail: the store has accepted the piece
	r.s.metrics.copied.Add(float64(n))
	return p.End != nil, nil
}

// putAgain stores a piece of a log that was evicted before. It first drops the record of the
// eviction.
func (s *Service) putAgain(p store.Piece) store.Written {
	if err := s.Disk.Drop(p.Key); err != nil {
		return store.Written{Err: err}
	}
	return s.Disk.Put([]store.Piece{p})[0]
}

// dropCopy removes a copy that the leader found to differ. It refuses if the state lists this node
// as a holder of the complete log.
func (s *Service) dropCopy(k store.Key) error {
	if _, log := s.lookUpLog(k); log != nil && slices.Contains(log.Holders, string(s.Self)) && s.hasWholeLog(k, log) {
		return fmt.Errorf("the %s is complete, and this node holds it", logName(k))
	}
	return s.discardLog(k)
}

// lookUpLog returns an attempt and the state's record of its log, which is nil until the log is
// complete.
func (s *Service) lookUpLog(k store.Key) (*fsm.Attempt, *pb.LogInfo) {
	var a *fsm.Attempt
	s.Store.View(func(st *fsm.State) {
		if j, err := st.Job(fsm.JobID(k.Job)); err == nil {
			a, _ = j.Attempt(fsm.AttemptNo(k.Attempt))
		}
	})
	if a == nil {
		return nil, nil
	}
	return a, a.Log
}

func (r *receiver) queueAck(a *pb.LogReplicaAck) {
	r.mu.Lock()
	r.answers = append(r.answers, a)
	r.mu.Unlock()
}

func (r *receiver) afterSync(keys []store.Key) {
	r.mu.Lock()
	r.syncing = append(r.syncing, keys...)
	r.mu.Unlock()
}

// sendAcks sends queued acknowledgements. It is the stream's only sender.
func (r *receiver) sendAcks(stream grpc.BidiStreamingServer[pb.LogReplicas, pb.LogReplicaAcks], ended <-chan error) error {
	for {
		select {
		case err := <-ended:
			if errors.Is(err, io.EOF) {
				return nil
			}
			return err
		case <-r.wake:
		}
		r.mu.Lock()
		acks := r.answers
		keys := r.syncing
		r.answers = nil
		r.syncing = nil
		r.mu.Unlock()
		if len(keys) > 0 {
			if err := r.s.Disk.Sync(stream.Context()); err != nil {
				return fmt.Errorf("sync log copies: %w", err)
			}
		}
		for _, k := range keys {
			acks = append(acks, r.s.replicaStatus(k))
		}
		if len(acks) == 0 {
			continue
		}
		if err := stream.Send(&pb.LogReplicaAcks{Logs: acks}); err != nil {
			return fmt.Errorf("answer log copies: %w", err)
		}
	}
}

// replicaStatus describes what this node has of a log.
func (s *Service) replicaStatus(k store.Key) *pb.LogReplicaAck {
	info := s.statLog(k)
	a := &pb.LogReplicaAck{
		Job: k.Job, Attempt: k.Attempt, Stored: info.Size, Durable: info.Durable,
		Sealed: info.Complete && !info.Damaged, Expired: info.Expired,
	}
	if info.Damaged {
		a.Error = store.ErrDamaged.Error()
	}
	if s.stranded.has(k) {
		a.Error = strandedError
	}
	return a
}

// maxStatus is how many logs one LogStatus may ask for.
const maxStatus = 4096

// LogStatus returns how much of some logs this node has.
func (s *Service) LogStatus(_ context.Context, req *pb.LogStatusRequest) (*pb.LogStatusReply, error) {
	if len(req.Logs) > maxStatus {
		return nil, &fsm.Refusal{
			Kind:    fsm.Invalid,
			Message: fmt.Sprintf("the request names %d logs, at most %d are allowed", len(req.Logs), maxStatus),
		}
	}
	if s.Store.Node().Status().Ready {
		// Apply a recent restore first. Otherwise a log that is still quarantined would count as
		// lost.
		s.dropForeignLogs(true)
	}
	if req.ListMissing {
		return &pb.LogStatusReply{Missing: s.listOwnMissingLogs(fsm.JobID(req.MissingBefore))}, nil
	}
	keys := make([]store.Key, len(req.Logs))
	for i, k := range req.Logs {
		keys[i] = store.Key{Job: k.Job, Attempt: k.Attempt}
	}
	return &pb.LogStatusReply{Logs: s.describeLogs(keys)}, nil
}

// describeLogs returns this node's status of some logs.
func (s *Service) describeLogs(keys []store.Key) []*pb.LogReplicaAck {
	spareBytes := sync.OnceValue(s.spareBytes)
	acks := make([]*pb.LogReplicaAck, len(keys))
	for i, k := range keys {
		acks[i] = s.replicaStatus(k)
		if acks[i].Expired {
			acks[i].SpareBytes = spareBytes()
		}
	}
	return acks
}

// spareBytes is how much the store lacks of half its budget. Evicting logs leaves it fuller than that, so
// only a store whose budget was raised takes evicted logs back.
func (s *Service) spareBytes() int64 {
	u := s.Disk.Usage()
	return max(0, u.BudgetBytes/2-u.LiveBytes)
}
