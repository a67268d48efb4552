//go:build linux

package supervise

import (
	"io"
	"testing"
)

// BenchmarkTrue measures the time that a supervisor adds to a command that does nothing.
func BenchmarkTrue(b *testing.B) {
	for _, m := range usableModes() {
		b.Run(m.String(), func(b *testing.B) {
			r := &Runner{Mode: m}
			b.Cleanup(r.Close)
			for b.Loop() {
				if _, err := r.Run(b.Context(), shellCommand("m", ":"), io.Discard); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
