// Package chaostest holds weir to its promises while faults strike a cluster of real processes, each
// on a host of its own in a private network. It has only tests; README.md says what they check.
package chaostest
