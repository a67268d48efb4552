// Package simulated holds the few things that scheduler/clustersim must replace, and that the stable
// packages offer no option for. Only that package's tests set the variables, before they start
// anything. In every other program they keep their zero values, which change nothing.
package simulated

import (
	"context"
	"net"
)

// DialFunc opens a connection to a host:port.
type DialFunc = func(ctx context.Context, address string) (net.Conn, error)

var (
	// HasFakeClock is true if package time shows the clock of a testing/synctest bubble. The kernel's
	// clocks and other processes then have a different time.
	HasFakeClock bool

	// Network returns the simulated network as one caller sees it.
	Network func(caller string) DialFunc

	// TrailingLogs replaces the number of Raft entries that a node keeps after a snapshot, so that a
	// short outage makes a follower need a snapshot.
	TrailingLogs uint64

	// WALSegment replaces the size of a segment of the wal store, in bytes.
	WALSegment int
)

// DialerOf returns how a caller reaches the simulated network, or nil if the network is real. A
// worker is known by its name, and a client by its agent.
func DialerOf(caller string) DialFunc {
	if Network == nil {
		return nil
	}
	return Network(caller)
}
