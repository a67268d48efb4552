// Package testenv helps tests of all packages: it skips those that need something this machine lacks, and
// compares the tables of metrics in the documents with what is registered. Only tests import it.
package testenv

import (
	"os"
	"os/exec"
	"testing"
)

// NeedRoot skips a test that does not run as root.
func NeedRoot(t testing.TB) {
	t.Helper()
	if os.Getuid() != 0 {
		Missing(t, "this test needs root")
	}
}

// Need returns the path of a program, and skips the test if it is missing.
func Need(t testing.TB, program, pkg string) string {
	t.Helper()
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
