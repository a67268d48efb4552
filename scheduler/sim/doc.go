// Package sim simulates a cluster on virtual time. It runs the real state and the real planner,
// and connects them as the leader does. Workers and builds exist only as events.
//
// The same input always gives the same decisions. The simulation has no clock, goroutines,
// files or sockets. It leaves out consensus, logs, and the time that commits, elections and
// reconnects take.
package sim
