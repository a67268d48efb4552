package grpcconn

// This file has the flow-control windows for receiving the pieces of bundles, which are larger
// than those of other connections. A sender gets at most one window through in each round trip.
//
// gRPC can also grow a window to fit the link. That costs a ping for each heartbeat of each worker,
// and several round trips before a new connection is fast, so all of weir's windows are fixed.

const (
	// BulkStreamWindow holds a whole piece of the usual size, even one that does not compress. It is also
	// the most memory that a stream takes while nobody reads it.
	BulkStreamWindow = 4<<20 + 256<<10
	// BulkConnWindow takes no memory, because gRPC reopens a connection's window when data arrives, and not
	// when it is read. It leaves room for all pieces of a transfer.
	BulkConnWindow = 48 << 20
)
