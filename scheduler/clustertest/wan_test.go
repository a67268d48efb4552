//go:build linux

package clustertest

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
)

const wanRoundTrip = 30 * time.Millisecond

// wan joins sites with proxies that delay, limit and count bytes.
type wan struct {
	t       testing.TB
	running sync.WaitGroup

	mu      sync.Mutex
	proxies map[wanRoute]string // the address of each route's proxy
	sent    map[string]int64    // bytes that have left each site
	uplink  map[string]float64  // each site's outgoing limit in bytes per second; no entry means no limit
	free    map[string]time.Time
}

type wanRoute struct{ from, to, address string }

func newWAN(t testing.TB) *wan {
	w := &wan{t: t, proxies: map[wanRoute]string{}, sent: map[string]int64{}, uplink: map[string]float64{}, free: map[string]time.Time{}}
	t.Cleanup(w.running.Wait)
	return w
}

// route returns what a program in one site dials to reach an address in another.
func (w *wan) route(from, to, address string) string {
	if from == to {
		return address
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	r := wanRoute{from, to, address}
	if w.proxies[r] == "" {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		testenv.Must(w.t, err)
		context.AfterFunc(w.t.Context(), func() { l.Close() })
		w.running.Go(func() { w.serve(l, r) })
		w.proxies[r] = l.Addr().String()
	}
	return w.proxies[r]
}

func (w *wan) serve(l net.Listener, r wanRoute) {
	for {
		near, err := l.Accept()
		if err != nil {
			return
		}
		w.running.Go(func() {
			defer near.Close()
			time.Sleep(wanRoundTrip) // TCP's handshake
			far, err := net.Dial("tcp", r.address)
			if err != nil {
				return
			}
			w.running.Go(func() { w.carry(far, near, r.from) })
			w.carry(near, far, r.to)
		})
	}
}

// carry copies what a site sends until either end closes.
func (w *wan) carry(to, from net.Conn, site string) {
	type packet struct {
		data []byte
		due  time.Time
	}
	way := make(chan packet, 1024)
	w.running.Go(func() {
		defer close(way)
		for {
			data := make([]byte, 16<<10)
			n, err := from.Read(data)
			if err != nil {
				return
			}
			leaves := w.queue(site, n)
			way <- packet{data[:n], leaves.Add(wanRoundTrip / 2)}
			// block the sender, so that the simulated link queues little data
			time.Sleep(time.Until(leaves) - wanRoundTrip)
		}
	})
	for p := range way {
		time.Sleep(time.Until(p.due))
		if _, err := to.Write(p.data); err != nil {
			from.Close()
		}
	}
	to.Close()
}

// queue adds bytes to a site's outgoing traffic, and returns the time at which they will have been
// sent.
func (w *wan) queue(site string, bytes int) time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.sent[site] += int64(bytes)
	if w.free[site].Before(time.Now()) {
		w.free[site] = time.Now()
	}
	if rate := w.uplink[site]; rate > 0 {
		w.free[site] = w.free[site].Add(time.Duration(float64(bytes) / rate * float64(time.Second)))
	}
	return w.free[site]
}

func (w *wan) limitUplink(site string, bytesPerSecond float64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.uplink[site] = bytesPerSecond
}

// countCopies runs do, and returns the bytes sent between sites meanwhile, as a multiple of size.
func (w *wan) countCopies(size int, do func()) float64 {
	w.mu.Lock()
	clear(w.sent)
	w.mu.Unlock()
	do()
	w.mu.Lock()
	defer w.mu.Unlock()
	var all int64
	for _, bytes := range w.sent {
		all += bytes
	}
	return float64(all) / float64(size)
}
