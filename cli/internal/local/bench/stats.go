//go:build linux

package bench

import (
	"slices"
	"time"
)

// sample is a set of durations.
type sample []time.Duration

// quantile returns the duration below which a share of the sample lies (nearest rank).
func (s sample) quantile(share float64) time.Duration {
	if len(s) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(s))
	i := int(share*float64(len(sorted))+0.999999) - 1
	return sorted[min(max(i, 0), len(sorted)-1)]
}

func (s sample) max() time.Duration {
	if len(s) == 0 {
		return 0
	}
	return slices.Max(s)
}
