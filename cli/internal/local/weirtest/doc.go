// Package weirtest is the fixture for tests with real processes. It builds the weir program, starts a cluster, runs
// commands, shows the logs after a failure, and leaves nothing behind. Only tests import it.
package weirtest
