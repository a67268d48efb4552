package testenv

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// FullForm is the setting that chooses the full form. A test that starts its own binary with a new environment
// must pass it on.
const FullForm = "WEIR_TEST_SLOW=1"

// isFullFormWanted reports whether slow tests run, and all tests in their full size. The full form changes the
// machine, so nothing on the command line chooses it.
func isFullFormWanted() bool { return os.Getenv("WEIR_TEST_SLOW") != "" || isReleaseRun() }

func isReleaseRun() bool { return os.Getenv("WEIR_TEST_RELEASE") != "" }

func isQuickRun() bool {
	refuseOwnFlagsInQuickRun()
	return !isFullFormWanted()
}

// Some tests use their flags without asking for the form, so the flags are also checked at the start. go test puts
// flags of package testing first. A test binary that plays another program, such as a supervisor, has other arguments.
func init() {
	if len(os.Args) > 1 && strings.HasPrefix(os.Args[1], "-test.") {
		refuseOwnFlagsInQuickRun()
	}
}

// refuseOwnFlagsInQuickRun ends the process if a quick run has a flag that tests define, such as -histories.
// The run would skip or shrink what the flag asks for.
func refuseOwnFlagsInQuickRun() {
	if isFullFormWanted() {
		return
	}
	for _, argument := range os.Args[1:] {
		if strings.HasPrefix(argument, "-") && !strings.HasPrefix(strings.TrimLeft(argument, "-"), "test.") {
			fmt.Fprintf(os.Stderr, "the flag %s needs the full form of the tests: set %s\n", argument, FullForm)
			os.Exit(2)
		}
	}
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

// IsPackageShrunk is IsShrunk for use in TestMain. Its result applies to all tests of the package.
func IsPackageShrunk() bool { return isQuickRun() }

// ReleaseOnly skips a test except under make test-release. It is for long tests of things that code
// changes rarely break. make test-release finds these tests by searching for the call, so call it
// directly from a Test function, not from a helper.
func ReleaseOnly(t testing.TB) {
	t.Helper()
	if !isReleaseRun() {
		t.Skip("runs in the nightly (WEIR_TEST_RELEASE=1 runs it)")
	}
}
