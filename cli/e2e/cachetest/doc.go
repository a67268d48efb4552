// Package cachetest runs random sequences of builds with --cache, called histories, on two real
// workers. It checks the promise of docs/files.md from outside: each job has the same result as a
// clean local build, and recompiles the same files as an incremental local build. A seed determines
// the history, but not how concurrent jobs interleave. docs/contributing.md says how to run it.
package cachetest
