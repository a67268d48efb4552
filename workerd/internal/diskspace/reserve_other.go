//go:build !linux

package diskspace

import (
	"math"
	"os"
)

// Reserve returns the largest offset, as it does on Linux for file systems that cannot reserve space.
func Reserve(*os.File, int64) (kept int64, err error) { return math.MaxInt64, nil }
