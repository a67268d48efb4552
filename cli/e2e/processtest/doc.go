// Package processtest tests the whole product as users see it: every node, worker and command is a separate
// process, with TLS, real disks and real signals. At the end, a ledger checks that no promise was broken.
// The package has only tests, and never looks inside a process.
package processtest
