// Package workerproc is the worker as a process: its signals, its restart after an update, and its
// service on Windows.
package workerproc
