package session

import (
	"errors"
	"io"
	"slices"
	"time"

	"github.com/weirbuild/weir/proto/pb"
)

// receiver handles the leader's messages during one session, on a goroutine of its own.
type receiver struct {
	session *Session
	pager   *pageServer
	probes  chan uint64
	onAck   func()                  // called for each acknowledged heartbeat
	acks    chan<- *pb.HeartbeatAck // for the spareConnKeeper
	pace    *heartbeatPace

	// What the receiver learns. The Session takes it when run has returned.
	route       *route
	window      time.Duration // the leader's reconnect window
	isForgotten bool
}

// run handles first and all later messages, until the session ends. It returns the reason.
func (r *receiver) run(up stream, first *pb.NodeMessage) error {
	for m := first; ; {
		r.handleMessage(m)
		if m.Forgotten {
			r.isForgotten = true
			return errForgotten
		}
		if m.Redirect != nil {
			return newRedirectError(m.Redirect)
		}
		var err error
		m, err = up.Recv()
		if errors.Is(err, io.EOF) {
			return errors.New("the node ended the session")
		}
		if err != nil {
			return err
		}
	}
}

// handleMessage handles each part of a node's message; one message may have several. It ignores an order to
// update that names another process of this worker.
func (r *receiver) handleMessage(m *pb.NodeMessage) {
	s := r.session
	if m.HeartbeatAck != nil {
		r.handleAck(m.HeartbeatAck)
	}
	if m.Probe != nil {
		r.answerProbe(m.Probe.Nonce)
	}
	for _, p := range m.Pages {
		r.pager.enqueueRequest(p)
	}
	if len(m.FinishAcks) > 0 {
		s.host.FinishAcks(m.FinishAcks)
	}
	if len(m.PrunedAcks) > 0 {
		s.host.PrunedAcks(m.PrunedAcks)
		s.Pruned() // Send the next batch of pruned cache hints, if there is one.
	}
	r.handleLeases(m)
	if len(m.Moves) > 0 && s.cfg.Move != nil {
		s.cfg.Move(m.Moves)
	}
	for _, ticket := range m.Consoles {
		if s.cfg.Console != nil {
			s.cfg.Console(ticket)
		}
	}
	if len(m.Cleared) > 0 && s.cfg.FreeCleared != nil {
		s.cfg.FreeCleared(m.Cleared)
	}
	if u := m.Update; u != nil && u.BootId == s.boot && s.cfg.Update != nil {
		s.cfg.Update()
	}
}

// handleLeases passes a message's stops on first. Its renewal lets waiting builds start, and its grants may need
// the slots that the stops free.
func (r *receiver) handleLeases(m *pb.NodeMessage) {
	s := r.session
	if len(m.Stops) > 0 {
		s.host.Stops(m.Stops)
	}
	if w := m.Welcome; w != nil {
		s.renewed.recordAck(helloSeq, durationFromMillis(w.LeaseTtlMs))
	}
	if ack := m.HeartbeatAck; ack != nil {
		s.renewed.recordAck(ack.Seq, durationFromMillis(ack.LeaseTtlMs))
	}
	if len(m.Grants) > 0 {
		s.host.Grants(m.Grants)
	}
	if slices.ContainsFunc(m.Grants, func(g *pb.Grant) bool { return g.LeashMs > 0 }) {
		r.pace.adjustInterval(s.findShortestRenewalTimeout())
	}
}

// handleAck handles all of a heartbeat's acknowledgement but its renewal.
func (r *receiver) handleAck(ack *pb.HeartbeatAck) {
	if ack.HeartbeatMs > 0 {
		r.pace.ordered = durationFromMillis(ack.HeartbeatMs)
	}
	r.pace.adjustInterval(r.session.findShortestRenewalTimeout())
	r.window = time.Duration(ack.ReconnectWindowMs) * time.Millisecond
	r.session.learnMembers(r.route, ack.Addresses)
	r.onAck()
	select {
	case r.acks <- ack:
	default: // The spareConnKeeper is busy opening a connection, and will get a later ack.
	}
}
