package setup

import "testing"

// Otherwise a node with a wrong clock is taken for a copy of itself.
func TestWrongClockLeavesTheStatusReady(t *testing.T) {
	const refusal = "weir: https://localhost:7001/readyz answers 503 Service Unavailable: "
	const clock = "not ready: this machine's clock is 1m0s behind the other nodes' clocks: correct it"
	for health, want := range map[string]bool{
		"ready":         false,
		refusal + clock: false,
		refusal + "not ready: no leader is known":           true,
		refusal + "not ready: no leader is known\n" + clock: true,
	} {
		if got := hasUnreadyStatus(health); got != want {
			t.Errorf("after %q, the node counts as unready: %v", health, got)
		}
	}
}
