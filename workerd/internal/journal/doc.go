// Package journal records on disk which leases a worker has received, and the results
// that the cluster has not acknowledged yet.
//
// Once Wait has returned nil, a lease survives any crash, so its number never starts
// twice. Once Finish has returned nil, the result survives any crash and will be
// delivered. Open repairs whatever a crash or a full disk has left.
//
// The journal has no goroutine of its own: the first caller that needs a flush performs it for all
// waiting callers.
//
// The design is described in docs/design/workerd.md.
package journal
