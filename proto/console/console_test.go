package console

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// breakingStream is one side of a connection that breaks after a number of messages, and loses the
// messages in flight.
type breakingStream struct {
	ctx     context.Context
	end     func()
	in, out chan *pb.ConsoleMessage
	left    *atomic.Int64
}

func (s breakingStream) Send(m *pb.ConsoleMessage) error {
	select {
	case s.out <- m:
		return nil
	case <-s.ctx.Done():
		return s.ctx.Err()
	}
}

func (s breakingStream) Recv() (*pb.ConsoleMessage, error) {
	select {
	case m := <-s.in:
		if s.left.Add(-1) < 0 {
			s.end()
		}
		return m, s.ctx.Err()
	case <-s.ctx.Done():
		return nil, s.ctx.Err()
	}
}

// connect connects two endpoints, and breaks the connection after the given number of messages.
func connect(ctx context.Context, t *testing.T, a, b *Endpoint, messages int64) {
	ctx, end := context.WithCancel(ctx)
	defer end()
	up, down, left := make(chan *pb.ConsoleMessage, 4), make(chan *pb.ConsoleMessage, 4), new(atomic.Int64)
	left.Store(messages)
	var sides sync.WaitGroup
	for e, s := range map[*Endpoint]breakingStream{a: {ctx, end, up, down, left}, b: {ctx, end, down, up, left}} {
		sides.Go(func() {
			if err := e.Exchange(s, end, func(*pb.ConsoleMessage) error { return nil }); errors.Is(err, ErrProtocol) {
				t.Error(err)
			}
		})
	}
	sides.Wait()
}

func readToEnd(e *Endpoint) (data []byte, end *pb.ConsoleEnd) {
	for {
		f, err := e.NextFrame()
		if err != nil || f.GetEnd() != nil {
			return data, f.GetEnd()
		}
		data = append(data, f.GetData()...)
	}
}

func TestBrokenStreamsLoseAndRepeatNothing(t *testing.T) {
	for seed := range uint64(testenv.Shrink(t, 20, 4)) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			ctx, stop := context.WithCancel(t.Context())
			a, b := New(), New()
			var network, users sync.WaitGroup
			for stream := range uint64(2) { // an old stream may still run beside its successor
				r := rand.New(rand.NewPCG(seed, stream))
				network.Go(func() {
					for ctx.Err() == nil {
						connect(ctx, t, a, b, r.Int64N(12))
					}
				})
			}
			for i, way := range [][2]*Endpoint{{a, b}, {b, a}} {
				source := rand.NewChaCha8([32]byte{byte(seed), byte(i)})
				r, sent := rand.New(source), make([]byte, 2*Window)
				_, _ = source.Read(sent)
				users.Go(func() {
					for rest := sent; len(rest) > 0; {
						n, _ := way[0].Data().Write(rest[:min(len(rest), 1+r.IntN(1<<r.IntN(18)))])
						rest = rest[n:]
					}
					way[0].SendEnd(nil)
					<-way[0].Delivered()
				})
				users.Go(func() {
					if got, end := readToEnd(way[1]); !bytes.Equal(got, sent) || end.GetCut() {
						t.Errorf("%d bytes were sent, and %d other ones arrived", len(sent), len(got))
					}
				})
			}
			users.Wait()
			stop()
			network.Wait()
		})
	}
}

func TestWriterWaitsForReaderUntilToldOtherwise(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := New(), New()
		go connect(t.Context(), t, a, b, 1<<30)
		var written atomic.Int64
		go func() {
			for range 4 * Window / 1000 {
				n, _ := a.Data().Write(make([]byte, 1000))
				written.Add(int64(n))
			}
			a.SendEnd(nil)
		}()
		synctest.Wait()
		before := written.Load()
		if before < Window/2 || before > Window {
			t.Errorf("%d bytes were written although nobody reads, want nearly %d", before, Window)
		}
		a.StopWaiting()
		<-a.Delivered() // the last frame is delivered even if nobody reads
		if got, end := readToEnd(b); int64(len(got)) != before || !end.GetCut() {
			t.Errorf("%d of %d bytes arrived, and the end %v", len(got), before, end)
		}
	})
}

func TestEndpointRefusesBrokenMessages(t *testing.T) {
	data := &pb.ConsoleFrame{Content: &pb.ConsoleFrame_Data{Data: make([]byte, Window)}}
	for name, m := range map[string]*pb.ConsoleMessage{
		"a gap":                   {Offset: 1, Frames: []*pb.ConsoleFrame{{}}},
		"too much":                {Frames: []*pb.ConsoleFrame{data, data}},
		"too many empty frames":   {Frames: make([]*pb.ConsoleFrame, 1<<16)},
		"a frame after the end":   {Frames: []*pb.ConsoleFrame{{Content: &pb.ConsoleFrame_End{End: &pb.ConsoleEnd{}}}, {}}},
		"a false acknowledgement": {Consumed: 1},
	} {
		if err := New().acceptMessage(m); !errors.Is(err, ErrProtocol) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
