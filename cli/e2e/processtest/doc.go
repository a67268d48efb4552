// Package processtest tests the whole product as users see it: every node, worker and command is a
// separate process, with TLS, real disks and real signals. A ledger records the acknowledged jobs,
// and checks at the end that weir kept its promises for them. The package has only tests, and never
// looks inside a process.
package processtest
