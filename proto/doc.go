// Package proto contains what all parts of weir share: the messages and services of weir/v1
// (generated into pb), the Go client, capabilities and the rules for TLS. What one release has
// written, all others can read. Decisions about jobs and clusters belong to fsm and scheduler.
package proto
