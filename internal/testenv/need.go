// Package testenv helps tests of all packages: it skips those that are slow or need something this machine
// lacks, and waits for conditions. Only tests import it.
package testenv

import (
	"os"
	"os/exec"
	"testing"
)

// Slow skips a test in a quick run, such as make test. It is for tests that take more than
// about a second, or that change the machine. The test report groups skipped tests by the text of
// why, so reuse an existing reason where one fits.
func Slow(t testing.TB, why string) {
	t.Helper()
	if isQuickRun() {
		t.Skipf("%s (%s runs it)", why, FullForm)
	}
}

// NeedRoot skips a test that does not run as root, and in a quick run.
func NeedRoot(t testing.TB) {
	t.Helper()
	Slow(t, "needs root")
	if os.Getuid() != 0 {
		Missing(t, "this test needs root")
	}
}

// Need returns the path of a program, and skips the test if the program is missing. In a quick run,
// it skips the test for any program other than git.
func Need(t testing.TB, program, pkg string) string {
	t.Helper()
	if program != "git" {
		Slow(t, "needs "+program)
	}
	path, err := exec.LookPath(program)
	if err != nil {
		Missing(t, "this test needs "+program+": apt-get install "+pkg)
	}
	return path
}

// Missing skips a test and reports what is missing. With WEIR_NO_SKIP, as in CI, it fails the test.
func Missing(t testing.TB, what string) {
	t.Helper()
	if os.Getenv("WEIR_NO_SKIP") != "" {
		t.Fatal(what)
	}
	t.Skip(what)
}
