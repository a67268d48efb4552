// Package executor defines what it means to run an attempt of a job. It adds what all kinds of job
// share as layers over one interface: a time limit, a log limit, masked secrets, and the first and
// last line of the log.
//
// An Executor distinguishes a failed build (an Outcome) from a broken worker (an error). The
// package does not know how any kind of job runs, and decides nothing about leases: the cause of
// the context says why an attempt must end.
//
// The design is described in docs/design/executor.md.
package executor
