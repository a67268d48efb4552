package testenv

import (
	"testing"
	"time"
)

// Within checks a promise that something takes at most limit. A busy machine can only add to the time, so
// a late measurement is repeated, and the test fails if none of several is within the limit.
func Within(t testing.TB, limit time.Duration, what string, measure func() time.Duration) {
	t.Helper()
	const maxMeasurements = 8
	var late []time.Duration
	for len(late) < maxMeasurements && !t.Failed() {
		took := measure()
		if took <= limit {
			return
		}
		late = append(late, took.Round(time.Millisecond))
	}
	if len(late) == maxMeasurements {
		t.Errorf("%s took %v, want at most %v", what, late, limit)
	}
}
