package term

import (
	"math/rand/v2"
	"strings"
	"testing"
)

// The mask of secrets relies on this: what Text joins, Filter joins too.
func TestFilterRemovesWhatTextRemoves(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	parts := append(strings.Split("\x1b\x1b\x1b[[]P_^X()#%\\\a\x00\x0f\x7f1;? mab", ""), strings.Repeat("1", maxSequence-3))
	var f Filter // shared, because a newline must end every sequence
	for range 20_000 {
		line := ""
		for range r.IntN(12) {
			line += parts[r.IntN(len(parts))]
		}
		var kept []byte
		for _, b := range []byte(line + "\n") {
			if !f.Removes(b) {
				kept = append(kept, b)
			}
		}
		if want := string(Text([]byte(line))) + "\n"; string(kept) != want {
			t.Fatalf("of %q, the filter keeps %q, want %q", line, kept, want)
		}
	}
}
