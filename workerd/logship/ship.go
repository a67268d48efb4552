package logship

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/logpack"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/spool"
)

// Size limits for messages and flow control.
const (
	ChunkBytes      = logpack.MaxBytes // most bytes of one log in one turn
	messageBytes    = 1 << 20          // approximate total of the chunks in one message
	maxMessageParts = 2048             // most offers and chunks in one message
	WindowBytes     = 32 << 20         // most bytes that a stream has sent and the leader has not yet stored
	logWindow       = WindowBytes / 2
)

const (
	minBackoff        = 50 * time.Millisecond
	maxBackoff        = time.Second      // while no leader responds
	maxStalledBackoff = 5 * time.Second  // while the leader responds but stores nothing
	batchDelay        = time.Millisecond // between two messages that are not full
)

// Stream is the worker's end of a ShipLogs call. It ends with the context that Dial
// received.
type Stream interface {
	Send(*pb.LogUp) error
	Recv() (*pb.LogDown, error)
	CloseSend() error
}

// Config holds the settings of Run.
type Config struct {
	// Dial opens a stream to the leader. Its connection must use keepalives to detect a dead peer, as
	// a stream may be silent for hours.
	Dial func(ctx context.Context) (Stream, *pb.LogHello, error)
	// Moved returns a channel that closes when the leader or the route to it changes, which ends a
	// backoff early. May be nil.
	Moved func() <-chan struct{}
	// Redirected is called with the leader's address when another node answers, before
	// the next Dial. May be nil.
	Redirected func(*pb.Redirect)
	Spool      *spool.Spool
	Logger     hclog.Logger
	Registerer prometheus.Registerer // may be nil
}

// errNotLeader ends a stream to a node that is not the leader.
var errNotLeader = errors.New("redirected to the leader")

// Run sends logs until ctx ends, and returns its cause. It reopens broken streams.
// Nothing else may read the spool's changes.
func Run(ctx context.Context, cfg Config) error {
	m := newMetrics(cfg.Registerer)
	pause := minBackoff
	for awaitLog(ctx, cfg.Spool) {
		moved := cfg.movedSignal()
		how, err := runStream(ctx, cfg, m)
		if ctx.Err() != nil {
			break
		}
		maxDelay := maxBackoff
		switch how {
		case madeProgress:
			pause = minBackoff
		case nothingStored:
			maxDelay = maxStalledBackoff
		}
		pause = min(pause, maxDelay)
		m.reconnects.Inc()
		logs, bytes, _ := cfg.Spool.Usage()
		cfg.Logger.Debug("log stream ended", "error", err, "logs", logs, "bytes", bytes, "retry_in", pause)
		sleepUnlessMoved(ctx, pause/2+rand.N(pause/2), moved)
		pause = min(2*pause, maxDelay)
	}
	return context.Cause(ctx)
}

// awaitLog waits until there is a log to send, so that idle workers do not open a second connection to
// a new leader. It returns false if ctx ends first.
func awaitLog(ctx context.Context, s *spool.Spool) bool {
	for ctx.Err() == nil {
		if logs, _, _ := s.Usage(); logs > 0 {
			return true
		}
		select {
		case <-s.Changed():
		case <-ctx.Done():
		}
	}
	return false
}

func (c *Config) movedSignal() <-chan struct{} {
	if c.Moved == nil {
		return nil
	}
	return c.Moved()
}

// sleepUnlessMoved sleeps for d, or until the route to the leader changes.
func sleepUnlessMoved(ctx context.Context, d time.Duration, moved <-chan struct{}) {
	_ = retry.Sleep(ctx, min(d, minBackoff/2))
	select {
	case <-time.After(d - minBackoff/2):
	case <-moved:
	case <-ctx.Done():
	}
}

// streamResult says what a stream achieved.
type streamResult int

const (
	noAnswer      streamResult = iota
	nothingStored              // the leader responded but stored nothing, perhaps as its disk is full
	madeProgress               // a log made progress, or the stream lasted long
)

// runStream runs one stream from start to end.
func runStream(ctx context.Context, cfg Config, m *metrics) (how streamResult, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stream, hello, err := cfg.Dial(ctx)
	if err != nil {
		return noAnswer, fmt.Errorf("dial the leader: %w", err)
	}
	began := time.Now()
	s := newShipment(cfg, m)
	done := make(chan struct{})
	go func() {
		defer close(done)
		cancel(s.receiveLoop(stream))
	}()
	err = s.sendLoop(ctx, stream, hello)
	cancel(err)
	<-done
	if s.result != noAnswer && time.Since(began) > maxStalledBackoff {
		s.result = madeProgress
	}
	return s.result, err
}

// sendLoop is the only writer of the stream.
func (s *shipment) sendLoop(ctx context.Context, stream Stream, hello *pb.LogHello) error {
	// Send the hello in a message of its own, since it decides which node reads the rest.
	if err := stream.Send(&pb.LogUp{Hello: hello}); err != nil {
		return s.streamError(ctx, fmt.Errorf("send log hello: %w", err))
	}
	s.offerAllLogs()
	for {
		up, full := s.nextMessage()
		if up != nil {
			if err := stream.Send(up); err != nil {
				return s.streamError(ctx, fmt.Errorf("send logs: %w", err))
			}
			if !full {
				_ = retry.Sleep(ctx, batchDelay) // let the next message gather more than one log
			}
		} else if err := s.waitForWork(ctx); err != nil {
			return errors.Join(err, stream.CloseSend())
		}
	}
}

// streamError prefers the receiver's error, because Send on a broken stream only returns io.EOF.
func (s *shipment) streamError(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); cause != nil {
		return cause
	}
	return err
}

// waitForWork waits for something to send.
func (s *shipment) waitForWork(ctx context.Context) error {
	select {
	case <-s.spool.Changed():
		return nil
	case <-s.wake:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// receiveLoop handles the leader's answers until the stream ends.
func (s *shipment) receiveLoop(stream Stream) error {
	for {
		down, err := stream.Recv()
		if err != nil {
			return fmt.Errorf("receive log acks: %w", err)
		}
		if down.Redirect != nil {
			if s.redirected != nil {
				s.redirected(down.Redirect)
			}
			return fmt.Errorf("%w: %s %s", errNotLeader, down.Redirect.Leader, down.Redirect.Why)
		}
		for _, lease := range s.applyAcks(down.Acks) {
			if err := s.spool.Drop(lease); err != nil {
				s.logger.Warn("could not remove spooled log", "error", err)
			}
		}
	}
}
