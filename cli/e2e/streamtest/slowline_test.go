//go:build linux && !quick

package streamtest

import (
	"flag"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/network/netsim"
	"github.com/weirbuild/weir/internal/testenv"
)

// By default the transfer takes longer than gRPC's keepalive timeout of 15 s.
var slowBytes = flag.Int("slow-bytes", 640_000, "`number` of bytes that TestSlowLine sends each way")

const (
	slowBytesPerSecond = 256_000 / 8
	slowRoundTrip      = 200 * time.Millisecond
)

// startProxy returns the address of a proxy that ends with the test.
func startProxy(t testing.TB, to string, path netsim.Path) string {
	proxy, err := netsim.StartProxy(to, path)
	testenv.Must(t, err)
	t.Cleanup(proxy.Close)
	return proxy.Address
}

// behindSlowLine returns the world of a user with a slow link to all nodes, and the directions of that link.
func (w *world) behindSlowLine() (own *world, up, down *netsim.Link) {
	up, down = &netsim.Link{}, &netsim.Link{}
	up.SetRate(slowBytesPerSecond)
	down.SetRate(slowBytesPerSecond)
	var addresses []string
	for _, node := range w.Nodes {
		addresses = append(addresses, startProxy(w.TB, node.Address, netsim.Path{RoundTrip: slowRoundTrip, Up: up, Down: down}))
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
			sent := up.Sent() + down.Sent()
			t.Logf("%s: %v for %d bytes, with %d on the line", name, time.Since(begun).Round(time.Second), *slowBytes, sent)
			if sent > int64(*slowBytes)*5/4 {
				t.Errorf("%s: much was sent more than once", name)
			}
		})
	}
}
