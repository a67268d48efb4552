package console

import (
	"context"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirbuild/weir/proto/pb"
)

// line simulates a network link with the same speed in both directions and an unlimited queue. It
// needs the fake clock.
type line struct {
	bitsPerSecond int
	roundTrip     time.Duration
}

type travellingMessage struct {
	*pb.ConsoleMessage
	arrival time.Time
}

// lineStream is one end of a line.
type lineStream struct {
	line
	ctx     context.Context
	in, out chan travellingMessage
	freeAt  time.Time
}

func (s *lineStream) Send(m *pb.ConsoleMessage) error {
	if s.freeAt.Before(time.Now()) {
		s.freeAt = time.Now()
	}
	for _, f := range m.Frames {
		s.freeAt = s.freeAt.Add(s.timeToSend(len(f.GetData())))
	}
	s.out <- travellingMessage{m, s.freeAt.Add(s.roundTrip / 2)}
	return nil
}

func (s *lineStream) Recv() (*pb.ConsoleMessage, error) {
	select {
	case m := <-s.in:
		<-time.After(time.Until(m.arrival))
		return m.ConsoleMessage, nil
	case <-s.ctx.Done():
		return nil, s.ctx.Err()
	}
}

func (l line) timeToSend(bytes int) time.Duration {
	return time.Duration(8*bytes) * time.Second / time.Duration(l.bitsPerSecond)
}

// connectEndpoints returns the ends of a console over the line.
func (l line) connectEndpoints(t *testing.T) (a, b *Endpoint) {
	a, b = New(), New()
	up, down := make(chan travellingMessage, 1<<14), make(chan travellingMessage, 1<<14)
	var sides sync.WaitGroup
	t.Cleanup(sides.Wait)
	for e, s := range map[*Endpoint]*lineStream{a: {line: l, ctx: t.Context(), in: down, out: up}, b: {line: l, ctx: t.Context(), in: up, out: down}} {
		sides.Go(func() { _ = e.Exchange(s, func() {}, func(*pb.ConsoleMessage) error { return nil }) })
	}
	synctest.Wait()
	return a, b
}

// floodConsole writes until stop is set, and then sends the end.
func floodConsole(to *Endpoint, stop *atomic.Bool) {
	for chunk := make([]byte, maxFrameBytes); !stop.Load(); {
		_, _ = to.Data().Write(chunk)
	}
	to.SendEnd(nil)
}

func TestLittleWaitsForASlowLine(t *testing.T) {
	for name, before := range map[string]func(io.Writer){
		"at first": func(io.Writer) {},
		"after a trickle": func(w io.Writer) {
			for range 3000 {
				_, _ = w.Write(make([]byte, 500))
				<-time.After(100 * time.Millisecond)
			}
		},
	} {
		for _, flood := range []time.Duration{time.Second, 5 * time.Second, time.Minute} {
			synctest.Test(t, func(t *testing.T) {
				a, b := line{bitsPerSecond: 256_000, roundTrip: 200 * time.Millisecond}.connectEndpoints(t)
				var stop atomic.Bool
				var users sync.WaitGroup
				users.Go(func() { readToEnd(b) })
				before(a.Data())
				users.Go(func() { floodConsole(a, &stop) })
				<-time.After(flood)
				stop.Store(true)
				stopped := time.Now()
				users.Wait()
				if took := time.Since(stopped); took > 4*time.Second {
					t.Errorf("%s, the end has waited %v behind a flood of %v", name, took, flood)
				}
			})
		}
	}
}

// Pacing may slow a transfer by at most three round trips, which it needs to measure the link's
// speed.
func TestPacingKeepsLinesBusy(t *testing.T) {
	for _, bitsPerSecond := range []int{256_000, 10_000_000, 1_000_000_000} {
		for _, roundTrip := range []time.Duration{time.Millisecond, 200 * time.Millisecond, 600 * time.Millisecond} {
			t.Run(fmt.Sprint(bitsPerSecond, " bit/s ", roundTrip), func(t *testing.T) {
				l := line{bitsPerSecond, roundTrip}
				// Without pacing, the link's speed sets the time, or else the wait for room after each Window.
				unpaced := max(l.timeToSend(4*Window), l.timeToSend(2*Window)+3*roundTrip) + roundTrip/2
				if paced := timeTransfer(t, l); paced > unpaced+3*roundTrip {
					t.Errorf("a transfer takes %v, and would take about %v without pacing", paced, unpaced)
				}
			})
		}
	}
}

func timeTransfer(t *testing.T, l line) (took time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		a, b := l.connectEndpoints(t)
		begun := time.Now()
		go func() {
			_, _ = a.Data().Write(make([]byte, 4*Window))
			a.SendEnd(nil)
		}()
		readToEnd(b)
		took = time.Since(begun)
	})
	return took
}
