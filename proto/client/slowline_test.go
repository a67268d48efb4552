package client

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirbuild/weir/proto/pb"
)

// queuedConn is a connection whose writes wait behind another program's upload.
type queuedConn struct {
	net.Conn
	queue chan queuedWrite
	wait  time.Duration
}

type queuedWrite struct {
	data []byte
	due  <-chan time.Time
}

func (c queuedConn) Write(p []byte) (int, error) {
	c.queue <- queuedWrite{append([]byte(nil), p...), time.After(c.wait)}
	return len(p), nil
}

func (c queuedConn) deliverWrites(ctx context.Context) {
	for {
		select {
		case w := <-c.queue:
			<-w.due
			_, _ = c.Conn.Write(w.data) // the reader notices if the connection is closed
		case <-ctx.Done():
			return
		}
	}
}

// newQueuedClient returns a client of three nodes, on a link where every round trip takes
// roundTrip.
func newQueuedClient(t *testing.T, roundTrip time.Duration) *Client {
	submit := acceptAsJob(7)
	status := func() (*pb.NodeStatus, error) { return &pb.NodeStatus{State: "leader"}, nil }
	c := newMemoryCluster(t, &fakeNode{submit: submit, status: status}, &fakeNode{submit: submit, status: status}, &fakeNode{submit: submit, status: status})
	t.Cleanup(func() { <-time.After(roundTrip) }) // Let pending dials finish.
	cl := c.client(t, Options{})
	cl.pool.dialer.Connect = func(ctx context.Context, address string) (net.Conn, error) {
		<-time.After(roundTrip)
		raw, err := c.memory.Dial(ctx, address)
		if err != nil {
			return nil, err
		}
		conn := queuedConn{raw, make(chan queuedWrite, 100), roundTrip}
		go conn.deliverWrites(t.Context())
		return conn, nil
	}
	return cl
}

func TestFirstCallOnACongestedLine(t *testing.T) {
	for _, roundTrip := range []time.Duration{400 * time.Millisecond, 900 * time.Millisecond, 1200 * time.Millisecond, 1900 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			if _, err := newQueuedClient(t, roundTrip).Submit(t.Context(), &pb.SubmitRequest{}); err != nil {
				t.Errorf("with a round trip of %v: %v", roundTrip, err)
			}
		})
	}
}

func TestSurveyOnACongestedLine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, report := range newQueuedClient(t, 900*time.Millisecond).Survey(t.Context()) {
			if report.Err != nil {
				t.Errorf("%s: %v", report.Address, report.Err)
			}
		}
	})
}

func TestWaitOnABusyLineEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var line traffic
		var advanced time.Time
		err := watchForStall(t.Context(), stallTimeout, &line, func(ctx context.Context, advance func()) error {
			for second := 0; second < 3600 && ctx.Err() == nil; second++ {
				line.last.Store(new(time.Now()))
				if second == 200 {
					advance()
					advanced = time.Now()
				}
				<-time.After(time.Second)
			}
			return ctx.Err()
		})
		const maxWait = busyLinkWaitFactor * stallTimeout
		if waited := time.Since(advanced); !errors.Is(err, errStalled) || waited < maxWait || waited > maxWait+time.Second {
			t.Errorf("%v after the last progress: %v", waited, err)
		}
	})
}

// blockableConn is a connection whose line can fill up, so that writes block until it is closed.
type blockableConn struct {
	net.Conn
	isFull *atomic.Bool
	closed context.Context
	close  context.CancelFunc
}

func (c blockableConn) Write(p []byte) (int, error) {
	if c.isFull.Load() {
		<-c.closed.Done()
	}
	return c.Conn.Write(p)
}

func (c blockableConn) Close() error {
	c.close()
	return c.Conn.Close()
}

func TestCloseDoesNotWaitBehindAnUpload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMemoryCluster(t, &fakeNode{})
		cl := c.client(t, Options{})
		var lastIsFull *atomic.Bool
		cl.pool.dialer.Connect = func(ctx context.Context, address string) (net.Conn, error) {
			raw, err := c.memory.Dial(ctx, address)
			lastIsFull = new(atomic.Bool)
			closed, close := context.WithTimeout(t.Context(), time.Minute)
			return blockableConn{raw, lastIsFull, closed, close}, err
		}
		if _, err := cl.pool.readyBulkNode(t.Context()); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		lastIsFull.Store(true) // the connection for pieces is the last that the client has made
		begun := time.Now()
		if err := cl.Close(); err != nil || time.Since(begun) > 0 {
			t.Errorf("closing took %v: %v", time.Since(begun), err)
		}
	})
}

// The handshake with a node that was frozen has ended late. Then the only node that has not failed is silent.
func TestLateHandshakeDelaysNoOtherNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cl, _ := placedClient(t, placedNode(1, "leader", 0), placedNode(2, "follower", time.Hour))
		checkCallGoesTo(t, cl, 1)
		cl.pool.line.recordHandshake(time.Now().Add(-5 * time.Second))
		cl.pool.deprioritizeNode(cl.pool.nodes[0])
		begun := time.Now()
		checkCallGoesTo(t, cl, 1)
		if took := time.Since(begun); took > fallbackDelay {
			t.Errorf("the call took %v", took)
		}
		time.Sleep(time.Second) // let the search for a nearer node finish
	})
}
