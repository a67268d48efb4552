package testenv

import (
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"
)

var isTimed = flag.Bool("timed", false, "fail if something is slower than promised; make bench does so, on an idle machine")

// CheckTimeIfTimed fails the test if took exceeds limit, but only with the -timed flag. A busy
// machine cannot meet limits on real time.
func CheckTimeIfTimed(t testing.TB, what string, took, limit time.Duration) {
	t.Helper()
	if *isTimed && took > limit {
		t.Errorf("%s took %v, want at most %v", what, took, limit)
	}
}

// CheckFastestTry repeats a measurement until one try is faster than limit. Code that wrongly waits
// for a timeout is slow in every try, whereas a busy machine slows down only some. With -timed, the
// median of five tries must be within the limit.
func CheckFastestTry(t testing.TB, what string, limit time.Duration, measure func() time.Duration) {
	t.Helper()
	if *isTimed {
		took := []time.Duration{measure(), measure(), measure(), measure(), measure()}
		slices.Sort(took)
		CheckTimeIfTimed(t, what, took[2], limit)
		return
	}
	WaitForSuccess(t, fmt.Sprintf("%s to take less than %v", what, limit), func() error {
		if took := measure(); took >= limit {
			return fmt.Errorf("the last try took %v", took)
		}
		return nil
	})
}
