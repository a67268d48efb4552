package testenv

import (
	"os"
	"testing"
)

// IsShrunk reports whether a test should do less than its full form, as under -short.
func IsShrunk(testing.TB) bool { return testing.Short() }

// Shrink returns how many seeds or steps a test should run: full, but at most quick under -short.
func Shrink[N int | uint64](t testing.TB, full, quick N) N {
	t.Helper()
	if IsShrunk(t) {
		return min(full, quick)
	}
	return full
}

// IsPackageShrunk is IsShrunk for use in TestMain, after flag.Parse. Its result applies to all
// tests of the package.
func IsPackageShrunk() bool { return testing.Short() }

// ReleaseOnly skips a test except under make test-release. It is for long tests of things that code
// changes rarely break. make test-release finds these tests by searching for the call, so call it
// directly from a Test function, not from a helper.
func ReleaseOnly(t testing.TB) {
	t.Helper()
	if os.Getenv("WEIR_TEST_RELEASE") == "" {
		t.Skip("runs before a release: make test-release")
	}
}
