//go:build linux && !quick

package streamtest

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/network/netsim"
	"github.com/weirbuild/weir/proto/pb"
)

// BenchmarkRoundTrips counts the network round trips before a command starts after an edit. The
// simulated round trip is so long that the time for all other work is lost in rounding.
func BenchmarkRoundTrips(b *testing.B) {
	// The round trip cannot be much longer, because the client allows one second to connect.
	const roundTrip = 250 * time.Millisecond
	w := startWorld(b, 3, 2).inLargeTree(b, 100, 10)
	measure := func(delay time.Duration) (call, start time.Duration) {
		slow := w.behindDelay(delay)
		call, start = time.Hour, time.Hour
		for range 7 {
			call = min(call, slow.timeFirstCall())
			start = min(start, slow.timeCommandStart())
		}
		return call, start
	}
	quickCall, quickStart := measure(0)
	slowCall, slowStart := measure(roundTrip / 2)
	connecting := float64(slowCall-quickCall)/float64(roundTrip) - 1
	trips := float64(slowStart-quickStart)/float64(roundTrip) - math.Round(connecting)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(connecting, "trips-to-connect")
	b.ReportMetric(trips, "trips-to-start")
	if trips > 4 {
		b.Errorf("the command starts after %.1f round trips; the limit is 4", trips)
	}
}

// timeFirstCall returns how long it takes to connect and to make one call.
func (w *world) timeFirstCall() time.Duration {
	cl, begun := w.DialFile(w.user), time.Now()
	_, err := cl.Admin().GetPool(w.Context(), &pb.GetPoolRequest{Name: "p"})
	w.Must(err)
	return time.Since(begun)
}

func (w *world) timeCommandStart() time.Duration {
	begun := time.Now()
	got := w.runScript(editLine + "weir exec -- date +%s%N")
	started, err := strconv.ParseInt(strings.TrimSpace(got.Out), 10, 64)
	if err != nil {
		w.Must(fmt.Errorf("got %+v", got))
	}
	return time.Unix(0, started).Sub(begun)
}

// behindDelay returns a world whose commands reach the leader through a proxy that adds a delay in
// each direction.
func (w *world) behindDelay(delay time.Duration) *world {
	leader, _ := w.FindLeader()
	own := *w
	own.useAddresses(startProxy(w.TB, leader.Address, netsim.Path{RoundTrip: 2 * delay}))
	return &own
}
