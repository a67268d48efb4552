// Package source makes the checkouts of jobs that run in containers or in a build engine.
//
// It handles a repository's content only with the job user's rights. Each attempt has its own
// checkout, which is removed afterwards, even after a crash. Once Fill has returned, only the
// worker can reach it.
package source
