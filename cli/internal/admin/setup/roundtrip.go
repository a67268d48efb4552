package setup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/weirbuild/weir/internal/protocol/timelimit"
)

// RoundTrip is the time that a packet takes from one node to another and back.
type RoundTrip struct {
	From, To string
	Time     time.Duration
}

func (t RoundTrip) String() string {
	return fmt.Sprintf("%.1f ms, from %s to %s", t.Time.Seconds()*1000, t.From, t.To)
}

// maxRoundTrips has the longest round-trip time that each timing profile is designed for.
var maxRoundTrips = map[string]timelimit.RoundTrip{"local": timelimit.Local, "default": timelimit.Default, "wan": timelimit.WAN}

// ProfileSuits reports whether a timing profile is designed for the given round-trip time.
func ProfileSuits(profile string, roundTrip time.Duration) bool {
	return roundTrip <= time.Duration(maxRoundTrips[profile])
}

// ChooseProfile returns the timing profile to recommend for a round-trip time. ok is false if the
// time is too long for every profile.
func ChooseProfile(roundTrip time.Duration) (profile string, ok bool) {
	if ProfileSuits("default", roundTrip) {
		return "default", true
	}
	return "wan", ProfileSuits("wan", roundTrip)
}

// MeasureRoundTrips returns the round-trip times from this machine to the other nodes' machines,
// omitting those that do not answer. weir need not be running on them.
func (f NodeFile) MeasureRoundTrips(ctx context.Context) []RoundTrip {
	peers := f.listPeers()
	trips := make([]RoundTrip, len(peers))
	var measuring sync.WaitGroup
	for i, n := range peers {
		measuring.Go(func() { trips[i] = RoundTrip{f.Name, n.Name, n.measureRoundTrip(ctx)} })
	}
	measuring.Wait()
	return slices.DeleteFunc(trips, func(t RoundTrip) bool { return t.Time == 0 })
}

// measureRoundTrip makes a few TCP connections to the node's port, and returns the shortest time
// taken, or 0 if none got an answer. A refused connection counts too, because it also takes one
// round trip.
func (n Node) measureRoundTrip(ctx context.Context) (shortest time.Duration) {
	const samples = 5
	ips, _ := n.LookUp(ctx) // CheckHosts reports the error
	dialer := net.Dialer{Timeout: 2 * time.Second}
	for _, ip := range ips {
		for range samples {
			begun := time.Now()
			conn, err := dialer.DialContext(ctx, "tcp", net.JoinHostPort(ip, n.Port))
			took := time.Since(begun)
			if err == nil {
				_ = conn.Close() // nothing was sent
			} else if !errors.Is(err, syscall.ECONNREFUSED) {
				break
			}
			if shortest == 0 || took < shortest {
				shortest = took
			}
		}
		if shortest > 0 {
			break
		}
	}
	return shortest
}

// MeasureRoundTrips runs NodeFile.MeasureRoundTrips on the remote machine.
func (r *Remote) MeasureRoundTrips(f *NodeFile) (trips []RoundTrip, err error) {
	output, err := r.Send(Request{Step: StepMeasure, Node: f})
	if err == nil {
		err = json.Unmarshal([]byte(output), &trips)
	}
	if err != nil {
		return nil, fmt.Errorf("measure the round trips to the other nodes: %w", err)
	}
	return trips, nil
}
