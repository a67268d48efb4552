// Package capnp reads and writes the subset of Cap'n Proto that OCluster's programs need, without a
// schema compiler. Fields are addressed by their offset in a struct.
//
// No input can make a reader panic, recurse without bound, or exceed the message's read budget, even
// if pointers overlap. The package does not interpret messages.
package capnp
