package caches

import (
	"testing"
	"time"
)

func TestLargeCacheIsSavedOnlyForLargeOrOldChanges(t *testing.T) {
	start := time.Now()
	for _, c := range []struct {
		before, after int64
		age           time.Duration
		want          bool
	}{
		{1 << 20, 1<<20 + 1, 0, true},
		{1 << 30, 1<<30 + 1, 0, false},
		{1 << 30, 1<<30 + 1, resaveInterval, true},
		{1 << 30, 5 << 28, 0, true},
		{1 << 30, 3 << 28, 0, true},
	} {
		if got := (savedVersion{"a", c.before, start}).differsEnough(savedVersion{"b", c.after, start.Add(c.age)}); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
