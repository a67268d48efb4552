// Package attach connects the local terminal or pipes to a process on a worker. It passes on
// signals, forwards ports, and derives weir's exit code from that of the remote process.
package attach
