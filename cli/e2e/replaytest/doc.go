// Package replaytest replays a random git history of ordinary work with weir run and weir exec, once
// with the last release and once with this checkout. Both must give the same results, apart from a
// list of intended differences. docs/contributing.md says how to run it.
package replaytest
