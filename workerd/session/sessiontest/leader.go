package sessiontest

import (
	"sync"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/internal/protocol/release"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// Leader accepts sessions and acknowledges heartbeats. The test can inspect the worker's messages and
// send its own.
type Leader struct {
	Welcome *pb.Welcome
	Hellos  chan *pb.WorkerHello
	// Ups receives every message from the worker except heartbeats. That includes hellos.
	Ups chan *pb.WorkerMessage
	// IgnoreHeartbeats leaves heartbeats unanswered.
	IgnoreHeartbeats bool
	// ReconnectWindow, if set, is sent with every heartbeat acknowledgement, as in a large cluster.
	// It is the time over which workers spread their reconnects.
	ReconnectWindow time.Duration

	mu           sync.Mutex
	heartbeats   int
	last         []uint64 // the running leases in the last heartbeat
	sendToWorker func(*pb.NodeMessage) error
}

// NewLeader returns a leader whose cluster has these addresses. A worker disconnects from it after
// three seconds of silence.
func NewLeader(addrs ...string) *Leader {
	return &Leader{
		Welcome: &pb.Welcome{Session: "s", Leader: "leader", ClusterId: "c1", Term: 1, Addresses: addrs,
			LeaseTtlMs: 5000, HeartbeatMs: 1000, ReconnectMaxMs: 1000, FeatureLevel: release.BaseLevel},
		Hellos: make(chan *pb.WorkerHello, 1000),
		Ups:    make(chan *pb.WorkerMessage, 10000),
	}
}

// Serve is a session handler for Node.OnSession.
func (l *Leader) Serve(s Stream) error {
	first, err := s.Recv()
	if err != nil {
		return err
	}
	var sending sync.Mutex
	send := func(m *pb.NodeMessage) error {
		sending.Lock()
		defer sending.Unlock()
		return s.Send(m)
	}
	if err := send(&pb.NodeMessage{Welcome: l.Welcome}); err != nil {
		return err
	}
	l.mu.Lock()
	l.sendToWorker = send
	l.mu.Unlock()
	l.Hellos <- first.Hello
	l.Ups <- first
	for {
		m, err := s.Recv()
		if err != nil {
			return err
		}
		if m.Heartbeat == nil {
			l.Ups <- m
			continue
		}
		l.mu.Lock()
		l.heartbeats++
		l.last = m.Heartbeat.Running
		l.mu.Unlock()
		if !l.IgnoreHeartbeats {
			ack := &pb.HeartbeatAck{Seq: m.Heartbeat.Seq}
			if l.ReconnectWindow > 0 {
				ack.ReconnectWindowMs = l.ReconnectWindow.Milliseconds()
				ack.Addresses = l.Welcome.Addresses
			}
			if err := send(&pb.NodeMessage{HeartbeatAck: ack}); err != nil {
				return err
			}
		}
	}
}

// Send sends a message on the latest session.
func (l *Leader) Send(m *pb.NodeMessage) error {
	l.mu.Lock()
	send := l.sendToWorker
	l.mu.Unlock()
	return send(m)
}

// Beats returns the number of heartbeats so far, and the running leases in the last one.
func (l *Leader) Beats() (int, []uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.heartbeats, l.last
}

// Redirect returns a session handler that redirects to leader, which may be empty.
func Redirect(leader string) func(Stream) error {
	return func(s Stream) error {
		if _, err := s.Recv(); err != nil {
			return err
		}
		return s.Send(&pb.NodeMessage{Redirect: &pb.Redirect{Leader: leader, Why: "not the leader"}})
	}
}

// Refuse returns a session handler that fails with a status like a real node's.
func Refuse(code codes.Code, why, message string) func(Stream) error {
	return func(s Stream) error {
		if _, err := s.Recv(); err != nil {
			return err
		}
		st, err := status.New(code, message).WithDetails(&errdetails.ErrorInfo{Reason: why, Domain: reason.Domain})
		if err != nil {
			return err
		}
		return st.Err()
	}
}
