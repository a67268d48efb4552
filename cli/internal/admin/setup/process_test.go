package setup

import "testing"

// A wrong clock must not count as "not ready". Otherwise checkRunsMember would take the node for a
// duplicate, because the cluster reports it as ready.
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

func TestOrderOfReleases(t *testing.T) {
	ordered := []string{"0.4.0", "v0.4.0-9-gabc1234", "v0.4.0-12-g1234567-dirty", "0.5.0-rc.2",
		"v0.5.0-rc.2-3-gabc1234", "0.5.0-rc.10", "v0.5.0-dirty", "0.10.0"}
	for i, a := range ordered {
		for j, b := range ordered {
			if got := IsOlderRelease(a, b); got != (i < j) {
				t.Errorf("%s counts as older than %s: %v", a, b, got)
			}
		}
		for _, b := range []string{"", "dev", "abc1234", "1234567", "1234567-dirty"} {
			if IsOlderRelease(a, b) || IsOlderRelease(b, a) {
				t.Errorf("%q counts as older or newer than %s", b, a)
			}
		}
	}
}
