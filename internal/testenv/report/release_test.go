package main

import (
	"os"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestReleaseTestsAreFoundByTheirMark(t *testing.T) {
	tests, err := findReleaseTests(os.DirFS("../../.."))
	testenv.Must(t, err)
	for pkg, name := range map[string]string{
		"cli/e2e/streamtest": "TestLongSuspension",
		"cli/release":        "TestInstalledFromAGitURL", // only its subtest is marked
	} {
		if !slices.Contains(tests[modulePath+"/"+pkg], name) {
			t.Errorf("%s is not among %v", name, tests)
		}
	}
}

func TestReleaseMarkInHelperIsRefused(t *testing.T) {
	module := fstest.MapFS{"a/a_test.go": {Data: []byte("package a\nfunc startCluster(t *testing.T) { testenv.ReleaseOnly(t) }")}}
	if _, err := findReleaseTests(module); err == nil || !strings.Contains(err.Error(), "startCluster") {
		t.Errorf("the error is %v", err)
	}
}
