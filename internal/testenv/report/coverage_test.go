package main

import (
	"io"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestChosenTestsMustAllRun(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	goTest := []string{"go", "test", "-json", "-vet=off"}
	const pkg = modulePath + "/internal/testenv/report/testdata/mixed"
	chosen := map[string][]string{pkg: {"TestSlow", "TestShrunk"}}
	r := newReport(t.Output())
	testenv.Must(t, r.runTests(chosen, goTest))
	if _, hasRun := r.ran[pkg]["TestQuick"]; hasRun {
		t.Error("a test has run although it was not chosen")
	}
	err := newReport(io.Discard).runTests(chosen, append(goTest, "-skip", "TestShrunk"))
	if err == nil || !strings.HasSuffix(err.Error(), "mixed TestShrunk did not run") {
		t.Errorf("a run that leaves out a test: %v", err)
	}
}
