// Package gatewayjob holds what the nodes and the gateways for OCluster must agree on about a
// gateway's jobs. docs/design/gateway.md has the rules.
package gatewayjob

import "time"

const (
	// KeyPrefix begins the request key of every job that a gateway submits.
	KeyPrefix = "ocluster-"

	// AbandonedReason is stored as the reason when the leader cancels a job whose client stays away.
	// Gateways tell it from an operator's reason, also with nodes of older releases, so it cannot change.
	AbandonedReason = "its client disconnected and did not come back"

	// RenewalInterval is how often a gateway renews its claims.
	RenewalInterval = time.Second
	// ClaimTTL is how long a claim lasts without a renewal.
	ClaimTTL = 3 * RenewalInterval

	// MaxGrace is the most that Grace returns.
	MaxGrace = 5 * time.Minute

	minGrace      = 45 * time.Second
	reconnectTime = 30 * time.Second
)

// Grace returns how long a job waits for its gateway or its client: the pool's lease time, and time
// to reconnect.
func Grace(leaseTTL time.Duration) time.Duration {
	return min(max(leaseTTL+reconnectTime, minGrace), MaxGrace)
}
