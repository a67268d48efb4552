//go:build linux

package bench

import (
	"bytes"
	"context"
	"net"
	"sync"
	"time"
)

// delayProxy forwards a listener's connections to an address until ctx ends. It delays bytes by
// half the round trip in each direction. It delays a new connection by a whole round trip, like
// TCP's handshake.
func delayProxy(ctx context.Context, l net.Listener, to string, roundTrip time.Duration) {
	defer context.AfterFunc(ctx, func() { l.Close() })()
	var conns sync.WaitGroup
	defer conns.Wait()
	for {
		near, err := l.Accept()
		if err != nil {
			return
		}
		conns.Go(func() {
			defer near.Close()
			defer context.AfterFunc(ctx, func() { near.Close() })()
			time.Sleep(roundTrip)
			far, err := net.Dial("tcp", to)
			if err != nil {
				return
			}
			conns.Go(func() { copyDelayed(far, near, roundTrip/2) })
			copyDelayed(near, far, roundTrip/2)
		})
	}
}

// copyDelayed copies bytes between two connections with a delay, and closes the destination when
// the source ends. It keeps reading while earlier bytes are delayed.
func copyDelayed(to, from net.Conn, delay time.Duration) {
	type packet struct {
		data []byte
		due  time.Time
	}
	way := make(chan packet, 1024)
	go func() {
		defer close(way)
		for buf := make([]byte, 64<<10); ; {
			n, err := from.Read(buf)
			if err != nil {
				return
			}
			way <- packet{bytes.Clone(buf[:n]), time.Now().Add(delay)}
		}
	}()
	for p := range way {
		time.Sleep(time.Until(p.due))
		if _, err := to.Write(p.data); err != nil {
			from.Close()
		}
	}
	to.Close()
}
