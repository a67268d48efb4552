package duration

import (
	"testing"
	"time"
)

func TestParse(t *testing.T) {
	const day = 24 * time.Hour
	for text, want := range map[string]time.Duration{
		"0": 0, "250ms": 250 * time.Millisecond, "1h30m": 90 * time.Minute, "7d": 7 * day, "1.5d": 36 * time.Hour,
		"0.1d": 144 * time.Minute, " 1 d 12h": 36 * time.Hour, "2w": 14 * day, "-1d1h": -25 * time.Hour,
	} {
		if have, err := Parse(text); have != want || err != nil {
			t.Errorf("%q is %v, %v; want %v", text, have, err, want)
		}
	}
	for _, text := range []string{"", "7", "d", "1 2h", "1..2d", "7days", "1M", "999999999d"} {
		if have, err := Parse(text); err == nil {
			t.Errorf("%q is accepted as %v", text, have)
		}
	}
}
