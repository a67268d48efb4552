package testenv

import (
	"flag"
	"os"
	"strings"
	"testing"
)

// isQuickRun reports whether slow tests are skipped and others shrunk. That is the default, since the
// full form takes longer than go test allows, and changes the machine. With -short, every run is quick.
func isQuickRun() bool { return testing.Short() || !isFullFormWanted() }

// isFullFormWanted reports whether a variable asks for the slow tests, or the command line asks for
// particular ones: by name, or with a flag that the tests define, such as -seed.
func isFullFormWanted() bool {
	isWanted := os.Getenv("WEIR_TEST_SLOW") != "" || os.Getenv("WEIR_TEST_RELEASE") != "" || os.Getenv("WEIR_NO_SKIP") != ""
	flag.Visit(func(f *flag.Flag) {
		if f.Name == "test.run" || f.Name == "test.bench" || !strings.HasPrefix(f.Name, "test.") {
			isWanted = true
		}
	})
	return isWanted
}

// IsShrunk reports whether a test should do less than its full form, because this is a quick run.
func IsShrunk(testing.TB) bool { return isQuickRun() }

// Shrink returns how many seeds or steps a test should run: full, but at most quick in a quick run.
func Shrink[N ~int | ~int64 | ~uint64](t testing.TB, full, quick N) N {
	t.Helper()
	if IsShrunk(t) {
		return min(full, quick)
	}
	return full
}

// IsPackageShrunk is IsShrunk for use in TestMain, after flag.Parse. Its result applies to all
// tests of the package.
func IsPackageShrunk() bool { return isQuickRun() }

// ReleaseOnly skips a test except under make test-release. It is for long tests of things that code
// changes rarely break. make test-release finds these tests by searching for the call, so call it
// directly from a Test function, not from a helper.
func ReleaseOnly(t testing.TB) {
	t.Helper()
	if os.Getenv("WEIR_TEST_RELEASE") == "" {
		t.Skip("runs before a release: make test-release")
	}
}
