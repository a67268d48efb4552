// Package jobdir prepares and ends an attempt for every kind of job: its directory, source, inputs,
// variables, secrets, caches and artifacts. The executor of each kind only has to run the job in
// that directory.
//
// A repository's content is handled only with the job user's rights. Each attempt has its own
// directory, which is removed afterwards, even after a crash.
//
// The design is described in docs/design/executor.md.
package jobdir
