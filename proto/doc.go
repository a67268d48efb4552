// Package proto contains what all parts of weir share: the messages and services of weir/v1
// (generated into pb), the Go client, capabilities and the rules for TLS. Every release can read
// what any other release has written. Decisions about jobs and clusters belong to fsm and
// scheduler.
package proto
