// Package capnp reads and writes Cap'n Proto messages: as much as OCluster's programs
// need, without a schema compiler. Fields are named by their place in their struct.
//
// It promises that no input makes a reader panic, recurse without end, or read more than
// the message's limit, however its pointers overlap. It refuses to know what a message
// means.
package capnp
