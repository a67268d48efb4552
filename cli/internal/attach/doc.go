// Package attach connects the local terminal or pipes to a process on a worker. It passes on signals,
// forwards ports, and ends as the remote process has ended.
package attach
