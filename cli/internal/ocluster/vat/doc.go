// Package vat is one side of a Cap'n Proto RPC connection: it serves objects to its peer and
// calls the peer's.
//
// Calls reach an object in the order in which the peer made them, including pipelined calls. Each
// question gets exactly one answer. An object is released exactly once, when the peer drops it or the
// connection is lost. The resources that a peer can hold are limited; if it exceeds a limit, the
// connection is aborted with the reason. The package exports no promises, and does not pass one peer's
// objects on to another.
//
// It does not use go-capnp, because that library (as of the v3.1 alpha) ignores the object id in a
// Bootstrap message. OCluster's capabilities depend on that id: it selects the object and is the
// client's secret. Only the library's codec, the equivalent of package capnp, would be usable.
package vat
