// Package vat is one side of a Cap'n Proto RPC connection: it serves objects to its peer and
// calls the peer's.
//
// It promises that calls reach an object in the order in which the peer made them, those on
// results that are still to come included; that each question gets exactly one answer; and
// that an object learns once when its peer no longer has it, also when the connection is lost.
// All that a peer can make it hold is limited: beyond the limits it ends the connection, and
// says why. It sends no promises, and refuses to pass one peer's objects on to another.
package vat
