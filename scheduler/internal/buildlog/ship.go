package buildlog

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"sync"

	"google.golang.org/grpc"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/leader"
)

// A worker sends all its logs to the leader on one stream. It first offers a log. The leader answers that the
// log is already complete, that it is refused, or from which offset it is wanted. The worker then sends
// chunks, which storeChunks handles. A log comes from one stream at a time: the one that offered it last.

// WorkerStream is a worker's ShipLogs call after its hello.
type WorkerStream interface {
	Context() context.Context
	Recv() (*pb.LogUp, error)
	Send(*pb.LogDown) error
}

var _ WorkerStream = grpc.BidiStreamingServer[pb.LogUp, pb.LogDown](nil)

// errTermOver means that this node no longer leads.
var errTermOver = fmt.Errorf("%w any longer", raftnode.ErrNotLeader)

// errLogsTaken ends a stream whose logs another stream has taken, so that the worker offers them again.
var errLogsTaken = errors.New("another stream of this worker has taken its logs, and has ended")

// shipment is one worker's stream on the leader.
type shipment struct {
	t      *term
	holder *pb.Holder
	flows  map[uint64]*flow // by lease; guarded by t.mu
	// voucher identifies this stream in the log store.
	voucher uint64
	began   int64 // the state's time when the stream began

	// superseded has the streams from which this one has taken a log; guarded by t.mu.
	superseded map[*shipment]bool
	isDetached bool          // guarded by t.mu
	mustEnd    chan struct{} // signalled when a stream that has superseded this one ends

	wake chan struct{}
	mu   sync.Mutex
	acks []*pb.LogAck
	last map[uint64]*pb.LogAck // the entry of acks for each lease
}

// Ship receives a worker's logs until the stream or this node's leadership ends. On a node that
// does not lead, it returns raftnode.ErrNotLeader.
func (s *Service) Ship(stream pb.WorkerService_ShipLogsServer, hello *pb.LogHello, by leader.Caller) error {
	t := s.currentTerm()
	if t == nil {
		return raftnode.ErrNotLeader
	}
	key := sha256.Sum256(hello.InstanceKey)
	h := t.newShipment(&pb.Holder{Pool: hello.Pool, Worker: hello.Name, KeySha256: key[:]})
	ended := make(chan error, 1)
	if !t.startGoroutine(func() { ended <- h.receiveMessages(stream) }) {
		return errTermOver
	}
	t.metrics.streams.Inc()
	defer t.metrics.streams.Dec()
	s.Logger.Debug("worker ships logs", "pool", hello.Pool, "worker", hello.Name, "from", by.Remote)
	defer t.detachShipment(h)
	return h.sendAcks(stream, ended)
}

func (t *term) newShipment(holder *pb.Holder) *shipment {
	h := &shipment{
		t:       t,
		holder:  holder,
		flows:   make(map[uint64]*flow),
		voucher: t.vouchers.Add(1),
		wake:    make(chan struct{}, 1),
		last:    make(map[uint64]*pb.LogAck),

		superseded: make(map[*shipment]bool),
		mustEnd:    make(chan struct{}, 1),
	}
	t.Store.View(func(st *fsm.State) { h.began = st.Now() })
	return h
}

// detachShipment removes a stream that has ended. Its logs wait for the worker's next stream.
//
// The network may have delayed this stream's offers until the worker was using a newer stream. The worker
// does not know that the newer one has lost those logs, so that stream must end too.
func (t *term) detachShipment(h *shipment) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, f := range h.flows {
		f.ship = nil
	}
	clear(h.flows)
	h.isDetached = true
	for other := range h.superseded {
		syncs.Wake(other.mustEnd)
	}
	clear(h.superseded)
}

// sendAcks sends queued acknowledgements. It is the stream's only sender.
func (s *shipment) sendAcks(stream WorkerStream, ended <-chan error) error {
	for {
		select {
		case err := <-ended:
			if errors.Is(err, io.EOF) {
				return nil
			}
			return err
		case <-s.t.ctx.Done():
			return errTermOver
		case <-s.mustEnd:
			return errLogsTaken
		case <-s.wake:
			if acks := s.takeAcks(); len(acks) > 0 {
				if err := stream.Send(&pb.LogDown{Acks: acks}); err != nil {
					return fmt.Errorf("send log acks: %w", err)
				}
			}
		}
	}
}

func (s *shipment) takeAcks() []*pb.LogAck {
	s.mu.Lock()
	defer s.mu.Unlock()
	acks := s.acks
	s.acks = nil
	clear(s.last)
	return acks
}

// queueAcks queues acknowledgements for the worker. Each replaces an unsent acknowledgement for the
// same lease.
func (s *shipment) queueAcks(acks ...*pb.LogAck) {
	if len(acks) == 0 {
		return
	}
	s.mu.Lock()
	for _, a := range acks {
		if old := s.last[a.Lease]; old != nil {
			old.Want = a.Want
			old.Why = a.Why
			old.Sealed = a.Sealed
			old.Refused = a.Refused
			old.Resend = a.Resend || old.Resend
		} else {
			s.acks = append(s.acks, a)
			s.last[a.Lease] = a
		}
	}
	s.mu.Unlock()
	syncs.Wake(s.wake)
}

func (s *shipment) refuseLog(lease uint64, format string, args ...any) {
	s.t.metrics.refused.Inc()
	s.queueAcks(&pb.LogAck{Lease: lease, Refused: true, Why: fmt.Sprintf(format, args...)})
}

// receiveMessages handles the worker's messages until the stream ends, shortly after the handler has
// returned.
func (s *shipment) receiveMessages(stream WorkerStream) error {
	for first := true; ; first = false {
		up, err := stream.Recv()
		if err != nil {
			return err
		}
		if len(up.Offers) > 0 {
			s.handleOffers(up.Offers)
			if first {
				s.noteFirstOffers(up.Offers)
			}
		}
		if len(up.Chunks) > 0 {
			if err := s.storeChunks(up.Chunks); err != nil {
				return err
			}
		}
	}
}

// verdict is the result of checking an offer against the state.
type verdict struct {
	refused  string // why the log is refused; empty: it is not
	complete bool   // the state already records the log as complete
	fresh    bool   // the lease was granted in this term
}

// handleOffers accepts the logs that the worker may send, and refuses the others.
func (s *shipment) handleOffers(offers []*pb.LogOffer) {
	verdicts := make([]verdict, len(offers))
	s.t.Store.View(func(st *fsm.State) {
		for i, o := range offers {
			verdicts[i] = s.checkOffer(st, o)
		}
	})
	for i, o := range offers {
		switch v := verdicts[i]; {
		case v.complete:
			s.queueAcks(&pb.LogAck{Lease: o.Lease, Sealed: true})
		case v.refused != "":
			s.refuseLog(o.Lease, "%s", v.refused)
		default:
			s.attachLog(o, v.fresh)
		}
	}
}

// checkOffer checks an offer against the state: the worker must hold the lease, or
// have held it, and the log must not be completed.
func (s *shipment) checkOffer(st *fsm.State, o *pb.LogOffer) verdict {
	j, a, ok := st.Attempt(fsm.LeaseID(o.Lease))
	switch {
	case !ok:
		return verdict{refused: fmt.Sprintf("lease %d is unknown: its job was removed, or it never existed", o.Lease)}
	case j.Pool != s.holder.Pool || !a.HeldBy(s.holder.Worker, s.holder.KeySha256):
		return verdict{refused: fmt.Sprintf("lease %d belongs to worker %s of pool %s", o.Lease, a.Worker, j.Pool)}
	case uint64(j.ID) != o.Job || uint32(a.No) != o.Attempt:
		return verdict{refused: fmt.Sprintf("lease %d is attempt %d of job %d, not attempt %d of job %d", o.Lease, a.No, j.ID, o.Attempt, o.Job)}
	case a.Log.GetExpired():
		return verdict{refused: fmt.Sprintf("the log of job %d, attempt %d has expired", j.ID, a.No)}
	}
	return verdict{complete: a.Log != nil, fresh: a.Started > s.t.began}
}

// attachLog makes this stream the source of a log. The worker is told the offset to send from as
// soon as the leader has checked what the other nodes have.
func (s *shipment) attachLog(o *pb.LogOffer, fresh bool) {
	t := s.t
	key := keyOf(fsm.JobID(o.Job), fsm.AttemptNo(o.Attempt))
	info := t.statLog(key)
	if info.Damaged || info.Expired {
		if err := t.Disk.Drop(key); err != nil {
			t.Logger.Error("cannot drop an unusable log", "job", key.Job, "attempt", key.Attempt, "error", err)
		}
		info = t.statLog(key)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if s.isDetached {
		return
	}
	f := t.openFlow(key, o.Lease, fresh, info.Size)
	if f.ship != nil && f.ship != s {
		delete(f.ship.flows, f.lease)
		s.superseded[f.ship] = true
	}
	f.holder = s.holder
	f.ship = s
	f.gapped = false
	s.flows[o.Lease] = f
	select {
	case <-f.placed:
		s.queueAcks(&pb.LogAck{Lease: o.Lease, Want: f.end})
	default: // markPlaced will send the acknowledgement
	}
}
