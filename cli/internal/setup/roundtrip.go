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
)

// RoundTrip is the time that a packet takes from one node to another and back.
type RoundTrip struct {
	From, To string
	Time     time.Duration
}

func (t RoundTrip) String() string {
	return fmt.Sprintf("%.1f ms, from %s to %s", t.Time.Seconds()*1000, t.From, t.To)
}

// maxRoundTrips are the longest round trips that each profile is made for.
var maxRoundTrips = map[string]time.Duration{"local": 3 * time.Millisecond, "default": 10 * time.Millisecond, "wan": 400 * time.Millisecond}

// ProfileSuits reports whether a profile is made for a round trip.
func ProfileSuits(profile string, roundTrip time.Duration) bool {
	return roundTrip <= maxRoundTrips[profile]
}

// ChooseProfile returns the usual profile for a round trip.
func ChooseProfile(roundTrip time.Duration) (profile string, ok bool) {
	if ProfileSuits("default", roundTrip) {
		return "default", true
	}
	return "wan", ProfileSuits("wan", roundTrip)
}

// MeasureRoundTrips returns those from this machine to the other nodes, as far as they answer. The nodes need not run.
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

// measureRoundTrip returns the shortest time that a few connections to the node's port have taken, or 0.
// A refusal takes one round trip too.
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

// TakesZones reports whether the weir that Prepare has chosen has RemoteZonesFlag.
func (r *Remote) TakesZones() bool {
	_, unknownFlag := r.shell.Run(r.program + " setup remote --protocol --" + RemoteZonesFlag)
	return unknownFlag == nil
}

// MeasureRoundTrips has the machine's weir do NodeFile.MeasureRoundTrips. An older release measures none.
func (r *Remote) MeasureRoundTrips(f *NodeFile) (trips []RoundTrip, err error) {
	if !r.TakesZones() {
		return nil, nil
	}
	said, err := r.Send(Request{Step: StepMeasure, Node: f})
	if err == nil {
		err = json.Unmarshal([]byte(said), &trips)
	}
	if err != nil {
		return nil, fmt.Errorf("measure the round trips to the other nodes: %w", err)
	}
	return trips, nil
}
