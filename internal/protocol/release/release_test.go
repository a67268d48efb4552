package release

import "testing"

func TestIsRefused(t *testing.T) {
	for version, want := range map[string]bool{
		"0.1.0": true, "0.9.0": true, "0.10.0": true, "v0.10.0": true, "0.10.3": true, "0.12.0": true, "v0.12.0": true,
		"0.13.0": false, "v0.13.0": false, "1.0.0": false,
		"": false, "dev": false, "bfaad1f5": false, "0": false, "0.1": false, "01234567": false,
		"v0.9.0-12-g1a2b3c4": false, "v0.10.0-dirty": false, "v0.0.0-20270105090000-1a2b3c4d5e6f": false,
	} {
		if got := IsRefused(version); got != want {
			t.Errorf("IsRefused(%q) = %v", version, got)
		}
	}
}
