package testenv

import (
	"os"
	"testing"
)

// IsShrunk reports whether a test should do less than its full form, as under -short.
func IsShrunk(testing.TB) bool { return testing.Short() }

// Shrink returns how many seeds or steps a test should play: full, but at most quick under -short.
func Shrink[N int | uint64](t testing.TB, full, quick N) N {
	t.Helper()
	if IsShrunk(t) {
		return min(full, quick)
	}
	return full
}

// IsPackageShrunk is IsShrunk for a TestMain, after flag.Parse. It counts for all tests of the package.
func IsPackageShrunk() bool { return testing.Short() }

// ReleaseOnly skips a long test of something that changes rarely break. make test-release finds the tests that call it,
// so only a function named Test may.
func ReleaseOnly(t testing.TB) {
	t.Helper()
	if os.Getenv("WEIR_TEST_RELEASE") == "" {
		t.Skip("runs before a release: make test-release")
	}
}
