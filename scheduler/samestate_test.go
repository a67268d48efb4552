package scheduler

import "testing"

func TestMostVotersDecideWhichStateIsRight(t *testing.T) {
	a, b, none := []byte("a"), []byte("b"), []byte(nil)
	for name, c := range map[string]struct {
		own  []byte
		sums [][]byte
		want verdict
	}{
		"all equal":                    {a, [][]byte{a, a, a}, verdict{all: true, confirmed: true}},
		"one is away":                  {a, [][]byte{a, none, a}, verdict{confirmed: true}},
		"another one differs":          {a, [][]byte{a, b, a}, verdict{all: true, differ: true, confirmed: true}},
		"one against one":              {a, [][]byte{a, b}, verdict{all: true, differ: true}},
		"this one differs":             {b, [][]byte{a, b, a}, verdict{all: true, differ: true, outvoted: true}},
		"one against one, one is away": {b, [][]byte{a, b, none}, verdict{differ: true}},
		"two of five against it":       {b, [][]byte{a, b, a, none, none}, verdict{differ: true}},
		"three of five against it":     {b, [][]byte{a, b, a, a, none}, verdict{differ: true, outvoted: true}},
	} {
		if got := judgeHashes(c.own, c.sums); got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}
