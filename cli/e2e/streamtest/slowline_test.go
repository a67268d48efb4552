//go:build linux

package streamtest

import (
	"context"
	"flag"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// By default the transfer takes longer than gRPC's keepalive timeout of 15 s.
var slowBytes = flag.Int("slow-bytes", 640_000, "`number` of bytes that TestSlowLine sends each way")

const (
	slowBytesPerSecond = 256_000 / 8
	slowDelay          = 100 * time.Millisecond // each way
	packetBytes        = 1400
)

// slowDirection is one direction of a simulated slow link, whose bandwidth all connections share.
type slowDirection struct {
	mu     sync.Mutex
	freeAt time.Time
	bytes  atomic.Int64
}

// sendPacket blocks until a packet has been transmitted, and returns the time at which it will
// arrive.
func (d *slowDirection) sendPacket(size int) (arrival time.Time) {
	d.bytes.Add(int64(size))
	d.mu.Lock()
	if now := time.Now(); d.freeAt.Before(now) {
		d.freeAt = now
	}
	d.freeAt = d.freeAt.Add(time.Duration(size) * time.Second / slowBytesPerSecond)
	leavesAt := d.freeAt
	d.mu.Unlock()
	time.Sleep(time.Until(leavesAt))
	return leavesAt.Add(slowDelay)
}

// copySlowly copies data at the link's speed. The backlog collects in the large buffers of the
// loopback sockets, as it would with a tunnel or a proxy.
func (d *slowDirection) copySlowly(ctx context.Context, to, from net.Conn) {
	type packet struct {
		data    []byte
		arrival time.Time
	}
	packets := make(chan packet, 100)
	var delivering sync.WaitGroup
	delivering.Go(func() {
		defer to.Close()
		for p := range packets {
			time.Sleep(time.Until(p.arrival))
			_, _ = to.Write(p.data) // the other direction notices a closed connection
		}
	})
	defer delivering.Wait()
	defer close(packets)
	for ctx.Err() == nil {
		data := make([]byte, packetBytes)
		n, err := from.Read(data)
		if err != nil {
			return
		}
		packets <- packet{data[:n], d.sendPacket(n)}
	}
}

// behindSlowLine returns the world of a user with a slow line to all nodes, and the directions of that line.
func (w *world) behindSlowLine() (own *world, up, down *slowDirection) {
	up, down = &slowDirection{}, &slowDirection{}
	var addresses []string
	var copies sync.WaitGroup
	w.Cleanup(copies.Wait)
	for _, node := range w.Nodes {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		w.Must(err)
		w.Cleanup(func() { listener.Close() })
		addresses = append(addresses, listener.Addr().String())
		copies.Go(func() {
			for user, err := listener.Accept(); err == nil; user, err = listener.Accept() {
				if far, err := net.Dial("tcp", node.Address); err == nil {
					copies.Go(func() { up.copySlowly(w.Context(), far, user) })
					copies.Go(func() { down.copySlowly(w.Context(), user, far) })
				}
			}
		})
	}
	own = new(*w)
	own.useAddresses(addresses...)
	return own, up, down
}

func TestSlowLine(t *testing.T) {
	t.Parallel()
	w := startWorld(t, 1, 5)
	w.expect(fmt.Sprintf(`head -c %d /dev/urandom >$SHARED/random`, *slowBytes), result{})
	// Each subtest has its own slow link. Goroutines run them concurrently, regardless of
	// -parallel.
	var running sync.WaitGroup
	defer running.Wait()
	for name, script := range map[string]string{
		"input":    `weir exec -- cmp - $SHARED/random <$SHARED/random`,
		"output":   `weir exec -- cat $SHARED/random | cmp - $SHARED/random`,
		"upload":   `cp $SHARED/random file && weir exec -- cmp file $SHARED/random`,
		"download": `weir exec -- cp $SHARED/random file 2>$SHARED/said && cmp file $SHARED/random && ! grep -v 'made file' $SHARED/said`,
		"signal": `weir exec -- sh -c 'trap "echo stopped; exit" TERM; head -c 50000 >/dev/null; echo up; sleep 200 & wait' <$SHARED/random >$SHARED/out &
			until grep -qs up $SHARED/out; do sleep 0.1; done; kill $!; wait $!; grep -q stopped $SHARED/out`,
	} {
		slow, up, down := w.behindSlowLine()
		running.Go(func() {
			begun := time.Now()
			slow.expect(fmt.Sprintf(`git init -q $SHARED/%[1]s && cd $SHARED/%[1]s && echo %[1]s >name && { %[2]s; }`, name, script), result{})
			sent := up.bytes.Load() + down.bytes.Load()
			t.Logf("%s: %v for %d bytes, with %d on the line", name, time.Since(begun).Round(time.Second), *slowBytes, sent)
			if sent > int64(*slowBytes)*5/4 {
				t.Errorf("%s: much was sent more than once", name)
			}
		})
	}
}
