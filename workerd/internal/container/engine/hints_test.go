//go:build linux

package engine

import (
	"strings"
	"testing"
)

func TestSignsOfAMissingNetwork(t *testing.T) {
	for output, want := range map[string]bool{
		"curl: (6) Could not resolve host: example.org":                              true,
		"wget: unable to resolve host address 'example.org'":                         true,
		"dial tcp: lookup example.org on [::1]:53: read: connection refused":         true,
		"npm error errno EAI_AGAIN":                                                  true,
		"<urlopen error [Errno -3] Temporary failure in name resolution>":            true,
		"  Temporary failure resolving 'example.org'":                                true,
		"sh: curl: not found":                                                        false,
		"curl: (7) Failed to connect to localhost port 80":                           false,
		"dial tcp 127.0.0.1:5432: connect: connection refused":                       false,
		"error[E0433]: failed to resolve: use of undeclared crate or module `serde`": false,
	} {
		if got := noNetworkSigns.MatchString(strings.ToLower(output)); got != want {
			t.Errorf("%s: %v, want %v", output, got, want)
		}
	}
}
