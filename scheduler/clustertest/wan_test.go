//go:build linux

package clustertest

import (
	"sync"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/network/netsim"
	"github.com/weirbuild/weir/internal/testenv"
)

const wanRoundTrip = 30 * time.Millisecond

// wan joins sites with proxies that delay, limit and count bytes.
type wan struct {
	t testing.TB

	mu      sync.Mutex
	proxies map[wanRoute]*netsim.Proxy
	uplinks map[string]*netsim.Link // by site
}

type wanRoute struct{ from, to, address string }

func newWAN(t testing.TB) *wan {
	w := &wan{t: t, proxies: map[wanRoute]*netsim.Proxy{}, uplinks: map[string]*netsim.Link{}}
	t.Cleanup(func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		for _, proxy := range w.proxies {
			proxy.Close()
		}
	})
	return w
}

// route returns what a program in one site dials to reach an address in another.
func (w *wan) route(from, to, address string) string {
	if from == to {
		return address
	}
	path := netsim.Path{RoundTrip: wanRoundTrip, Up: w.uplinkOf(from), Down: w.uplinkOf(to)}
	w.mu.Lock()
	defer w.mu.Unlock()
	r := wanRoute{from, to, address}
	if w.proxies[r] == nil {
		proxy, err := netsim.StartProxy(address, path)
		testenv.Must(w.t, err)
		w.proxies[r] = proxy
	}
	return w.proxies[r].Address
}

// uplinkOf returns the link that carries all that a site sends.
func (w *wan) uplinkOf(site string) *netsim.Link {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.uplinks[site] == nil {
		w.uplinks[site] = &netsim.Link{}
	}
	return w.uplinks[site]
}

// countCopies runs do, and returns the bytes sent between sites meanwhile, as a multiple of size.
func (w *wan) countCopies(size int, do func()) float64 {
	before := w.countSent()
	do()
	return float64(w.countSent()-before) / float64(size)
}

func (w *wan) countSent() (bytes int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, link := range w.uplinks {
		bytes += link.Sent()
	}
	return bytes
}
