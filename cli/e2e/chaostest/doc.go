// Package chaostest checks weir's guarantees while it injects faults into a cluster of real processes, each
// on its own host in a private network. It contains only tests; docs/chaos.md describes what they check.
package chaostest
