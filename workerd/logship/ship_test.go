package logship

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/spool"
)

func randomBytes(n int, seed byte) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(i*7+i>>8) ^ seed
	}
	return b
}

func TestLogsArriveWholeAndLeaveTheSpool(t *testing.T) {
	l, s := newLeader(t), newSpool(t)
	startShipping(t, Config{Dial: dialer(t, fixedAddress(l.serve())), Spool: s})
	want := map[uint64][]byte{1: randomBytes(1000, 1), 2: {}, 3: randomBytes(3<<20+5, 3)}
	for lease, data := range want {
		finish(t, write(t, s, lease, data))
	}
	testenv.Must(t, s.WaitEmpty(t.Context()))
	for lease, data := range want {
		if !bytes.Equal(l.logs[lease].data, data) || !l.logs[lease].sealed {
			t.Errorf("lease %d: other bytes arrived", lease)
		}
	}
	if h := l.hellos[0]; h.Pool != "p" || h.Name != "w" || string(h.InstanceKey) != "key" {
		t.Errorf("hello %v", h)
	}
}

func fixedAddress(address string) func() string { return func() string { return address } }

func TestBytesFlowWhileTheLogGrows(t *testing.T) {
	l, s := newLeader(t), newSpool(t)
	startShipping(t, Config{Dial: dialer(t, fixedAddress(l.serve())), Spool: s})
	log := write(t, s, 1, []byte("one "))
	l.wait(func() bool { return l.logs[1] != nil && string(l.logs[1].data) == "one " })
	if _, err := log.Write([]byte("two")); err != nil {
		t.Fatal(err)
	}
	l.wait(func() bool { return string(l.logs[1].data) == "one two" })
	finish(t, log)
	l.wait(func() bool { return l.logs[1].sealed })
}

// Every byte arrives exactly once, at whichever message a stream breaks, and whether or not the
// leader has received that message.
func TestBrokenStreams(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	l, s := newLeader(t), newSpool(t)
	var messages, lives, dies atomic.Int64
	dies.Store(1)
	l.before = func(*pb.LogUp) error {
		if n := messages.Add(1); n == dies.Load() && lives.Add(1) < 12 {
			dies.Add(lives.Load() + 1)
			return errors.New("the node died")
		}
		return nil
	}
	startShipping(t, Config{Dial: dialer(t, fixedAddress(l.serve())), Spool: s})
	big := randomBytes(20<<20, 9)
	finish(t, write(t, s, 1, big))
	for lease := uint64(2); lease < 200; lease++ {
		finish(t, write(t, s, lease, randomBytes(100, byte(lease))))
	}
	testenv.Must(t, s.WaitEmpty(t.Context()))
	if !bytes.Equal(l.logs[1].data, big) {
		t.Error("the big log arrived with other bytes")
	}
	for lease := uint64(2); lease < 200; lease++ {
		if !bytes.Equal(l.logs[lease].data, randomBytes(100, byte(lease))) {
			t.Errorf("lease %d arrived with other bytes", lease)
		}
	}
	if lives.Load() < 8 {
		t.Errorf("%d streams were broken", lives.Load())
	}
}

// A leader that responds but stores nothing, because its disk is full, is retried with backoff. Once
// it recovers, everything arrives.
func TestBackoffWhenLeaderStoresNothing(t *testing.T) {
	l, s := newLeader(t), newSpool(t)
	const tries = 7
	var full atomic.Bool
	full.Store(true)
	l.before = func(up *pb.LogUp) error {
		if len(up.Chunks) > 0 && full.Load() {
			return errors.New("store log: no space left on device")
		}
		return nil
	}
	finish(t, write(t, s, 1, []byte("kept")))
	begun := time.Now()
	startShipping(t, Config{Dial: dialer(t, fixedAddress(l.serve())), Spool: s})
	l.wait(func() bool { return l.streams >= tries })
	// The pauses between the streams were at least 25, 50, 100 ms and so on.
	if took, least := time.Since(begun), minBackoff/2*(1<<(tries-1)-1); took < least {
		t.Errorf("%d streams within %v, want at least %v", tries, took, least)
	}
	full.Store(false)
	testenv.Must(t, s.WaitEmpty(t.Context()))
}

// A shipper that has backed off to its longest pause tries a new leader at once.
func TestBackoffEndsWhenLeaderMoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, dialed, moved := newSpool(t), make(chan time.Time, 100), make(chan struct{}, 1)
		finish(t, write(t, s, 1, []byte("kept")))
		startShipping(t, Config{
			Spool: s,
			Moved: func() <-chan struct{} { return moved },
			Dial: func(context.Context) (Stream, *pb.LogHello, error) {
				dialed <- time.Now()
				return nil, nil, errors.New("no leader")
			},
		})
		for range 10 {
			<-dialed
		}
		before, last := <-dialed, <-dialed
		if pause := last.Sub(before); pause < maxBackoff/2 {
			t.Fatalf("without a new leader, it pauses for only %v", pause)
		}
		moved <- struct{}{}
		if pause := (<-dialed).Sub(last); pause > minBackoff {
			t.Errorf("it has tried the new leader only after %v", pause)
		}
	})
}

// A new leader gets the log from the offset that it asks for. It may have more of the log than the
// old leader acknowledged, less, or nothing.
func TestNewLeaderWantsItsOwnOffset(t *testing.T) {
	for _, has := range []int{0, 10, 1 << 20, 3 << 20} {
		t.Run(fmt.Sprint(has), func(t *testing.T) {
			first, second, s := newLeader(t), newLeader(t), newSpool(t)
			data := randomBytes(3<<20, 4)
			second.logs[1] = &storedLog{data: slices.Clone(data[:has])}
			first.before = func(up *pb.LogUp) error {
				if first.logs[1] != nil && len(first.logs[1].data) > 1<<20 {
					return errors.New("the node died")
				}
				return nil
			}
			a, b := first.serve(), second.serve()
			var dials atomic.Int64
			startShipping(t, Config{Spool: s, Dial: dialer(t, func() string {
				if dials.Add(1) == 1 {
					return a
				}
				return b
			})})
			finish(t, write(t, s, 1, data))
			testenv.Must(t, s.WaitEmpty(t.Context()))
			if !bytes.Equal(second.logs[1].data, data) {
				t.Error("the second leader has other bytes")
			}
			if vouched := second.logs[1].vouched; vouched != (has == 0) {
				t.Errorf("vouched for: %v, though this leader had %d bytes", vouched, has)
			}
		})
	}
}

// A worker does not vouch for a log that was corrupted on its disk.
func TestDamagedSpoolIsNotVouchedFor(t *testing.T) {
	dir := t.TempDir()
	s, err := spool.Open(dir, 1<<30)
	testenv.Must(t, err)
	finish(t, write(t, s, 1, randomBytes(1<<20, 1)))
	files, err := filepath.Glob(filepath.Join(dir, "*.log"))
	if err != nil || len(files) != 1 {
		t.Fatalf("the spool has the files %v, %v", files, err)
	}
	f, err := os.OpenFile(files[0], os.O_WRONLY, 0)
	testenv.Must(t, err)
	if _, err := f.WriteAt([]byte("damage"), 1<<19); err != nil {
		t.Fatal(err)
	}
	f.Close()
	l, vouched := newLeader(t), make(chan bool, 1)
	l.before = func(up *pb.LogUp) error {
		for _, c := range up.Chunks {
			if c.End != nil {
				select {
				case vouched <- c.End.Vouched:
				default:
				}
				return errors.New("seen enough")
			}
		}
		return nil
	}
	startShipping(t, Config{Dial: dialer(t, fixedAddress(l.serve())), Spool: s})
	if <-vouched {
		t.Error("the worker vouches for a log that its disk has changed")
	}
}

func TestLogsOfAnEarlierProcessAreOffered(t *testing.T) {
	l, s := newLeader(t), newSpool(t)
	finish(t, write(t, s, 1, []byte("from before")))
	startShipping(t, Config{Dial: dialer(t, fixedAddress(l.serve())), Spool: s})
	testenv.Must(t, s.WaitEmpty(t.Context()))
	if string(l.logs[1].data) != "from before" {
		t.Errorf("arrived: %q", l.logs[1].data)
	}
}

func TestRefusedLogIsDroppedWithoutFailingWrites(t *testing.T) {
	l, s := newLeader(t), newSpool(t)
	l.offered = func(o *pb.LogOffer) *pb.LogAck {
		if o.Lease != 1 {
			return nil
		}
		l.logs[1] = &storedLog{sealed: true}
		return &pb.LogAck{Lease: 1, Refused: true, Why: "not yours"}
	}
	startShipping(t, Config{Dial: dialer(t, fixedAddress(l.serve())), Spool: s})
	log := write(t, s, 1, []byte("x"))
	testenv.Must(t, s.WaitEmpty(t.Context()))
	if _, err := log.Write([]byte("more")); err != nil {
		t.Errorf("write to a refused log: %v", err)
	}
	finish(t, log)
	finish(t, write(t, s, 2, []byte("accepted")))
	testenv.Must(t, s.WaitEmpty(t.Context()))
}

func TestRedirect(t *testing.T) {
	follower, l, s := newLeader(t), newLeader(t), newSpool(t)
	target := l.serve()
	follower.redirect = &pb.Redirect{Leader: target}
	var at atomic.Value
	at.Store(follower.serve())
	startShipping(t, Config{
		Spool:      s,
		Dial:       dialer(t, func() string { return at.Load().(string) }),
		Redirected: func(r *pb.Redirect) { at.Store(r.Leader) },
	})
	finish(t, write(t, s, 1, []byte("x")))
	testenv.Must(t, s.WaitEmpty(t.Context()))
}

// While the leader is slow on a huge log, a small one still gets through, and unacknowledged data
// stays bounded.
func TestSmallLogPassesAHugeOne(t *testing.T) {
	l, s := newLeader(t), newSpool(t)
	l.hold = func(lease uint64) bool { return lease == 1 }
	startShipping(t, Config{Dial: dialer(t, fixedAddress(l.serve())), Spool: s})
	write(t, s, 1, randomBytes(40<<20, 1))
	l.wait(func() bool { return l.logs[1] != nil && len(l.logs[1].data) >= logWindow })
	finish(t, write(t, s, 2, []byte("small")))
	l.wait(func() bool { return l.logs[2] != nil && l.logs[2].sealed })
	if n := len(l.logs[1].data); n > logWindow+ChunkBytes {
		t.Errorf("%d bytes of the huge log are under way, the window is %d", n, logWindow)
	}
}

func TestLogsAreSentRoundRobin(t *testing.T) {
	l, s := newLeader(t), newSpool(t)
	for lease := uint64(1); lease <= 4; lease++ {
		finish(t, write(t, s, lease, randomBytes(1<<20, byte(lease))))
	}
	startShipping(t, Config{Dial: dialer(t, fixedAddress(l.serve())), Spool: s})
	testenv.Must(t, s.WaitEmpty(t.Context()))
	if len(l.order) < 16 || len(slices.Compact(slices.Clone(l.order))) < len(l.order) {
		t.Errorf("logs do not take turns: %v", l.order)
	}
}

func TestResend(t *testing.T) {
	l, s := newLeader(t), newSpool(t)
	l.forget = true
	startShipping(t, Config{Dial: dialer(t, fixedAddress(l.serve())), Spool: s})
	data := randomBytes(6<<20, 5)
	finish(t, write(t, s, 1, data))
	testenv.Must(t, s.WaitEmpty(t.Context()))
	if l.forget || !bytes.Equal(l.logs[1].data, data) {
		t.Errorf("after a resend (asked: %v) other bytes arrived", !l.forget)
	}
}
