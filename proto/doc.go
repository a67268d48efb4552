// Package proto contains what travels between the parts of weir, and the rules on which both ends
// of a connection must agree: the messages and services of weir/v1 (generated into pb), the formats
// of files and logs, the Go client, capabilities and the rules for TLS. A release works beside the
// one before it, and reads what all earlier ones have stored. Decisions about jobs and clusters belong
// to fsm and scheduler.
package proto
