// Package isolation has the protections that `weir worker --isolate` turns on, their flags, and the
// test of which of them work on this machine. The engines of jobs enforce them.
//
// The protections are described in docs/isolation.md.
package isolation
