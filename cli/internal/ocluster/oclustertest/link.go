package oclustertest

import (
	"bufio"
	"context"
	"io"
	"math"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

// Link forwards connections, and can hold their bytes back without closing them.
type Link struct {
	Address string

	there, back atomic.Int64 // bytes

	mu      sync.Mutex
	changed sync.Cond
	limit   int
	rejects bool
}

// StartLink starts a link to target. Without a target it is an HTTP proxy, which a client of the cluster
// also uses for the addresses that it learns.
func StartLink(t testing.TB, target string) *Link {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	l := &Link{Address: listener.Addr().String(), limit: math.MaxInt}
	l.changed.L = &l.mu
	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		for {
			near, err := listener.Accept()
			if err != nil {
				return
			}
			running.Go(func() { l.forwardConn(ctx, near, target) })
		}
	})
	context.AfterFunc(t.Context(), l.Mend) // so that the link's users can stop
	t.Cleanup(func() {
		stop()
		_ = listener.Close() // ends Accept
		running.Wait()
	})
	return l
}

// StallAfter holds back each direction of a connection once it has carried this many bytes.
func (l *Link) StallAfter(bytes int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.limit = bytes
	l.changed.Broadcast()
}

// Silence holds everything back.
func (l *Link) Silence() { l.StallAfter(0) }

// Mend lets everything pass again.
func (l *Link) Mend() { l.StallAfter(math.MaxInt) }

// RejectConns says whether new connections are closed at once. Open ones go on.
func (l *Link) RejectConns(rejects bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.rejects = rejects
}

func (l *Link) rejectsConn() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.rejects
}

// CarriedBytes returns how many bytes the link has carried to its targets, and back.
func (l *Link) CarriedBytes() (there, back int64) { return l.there.Load(), l.back.Load() }

func (l *Link) forwardConn(ctx context.Context, near net.Conn, target string) {
	defer near.Close()
	if l.rejectsConn() {
		return
	}
	defer context.AfterFunc(ctx, func() { _ = near.Close() })()
	if target == "" {
		req, err := http.ReadRequest(bufio.NewReader(near))
		if err != nil {
			return
		}
		target = req.Host
		_, _ = io.WriteString(near, "HTTP/1.1 200 OK\r\n\r\n") // copyBytes notices a broken connection
	}
	far, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	var back sync.WaitGroup
	back.Go(func() { l.copyBytes(near, far, &l.back) })
	l.copyBytes(far, near, &l.there)
	back.Wait()
}

func (l *Link) copyBytes(to, from net.Conn, total *atomic.Int64) {
	defer to.Close()
	buffer := make([]byte, 32<<10)
	for carried := 0; ; {
		n, readErr := from.Read(buffer)
		l.mu.Lock()
		for carried >= l.limit {
			l.changed.Wait()
		}
		l.mu.Unlock()
		if _, err := to.Write(buffer[:n]); err != nil || readErr != nil {
			return
		}
		carried += n
		total.Add(int64(n))
	}
}
