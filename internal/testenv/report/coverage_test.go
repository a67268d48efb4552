package main

import (
	"io"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestChosenTestsMustAllRun(t *testing.T) {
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

func TestLongQuickTestsAreNamed(t *testing.T) {
	const events = `{"Action":"pass","Package":"a","Test":"TestLong","Elapsed":31}
{"Action":"pass","Package":"a","Test":"TestBrief","Elapsed":29}
{"Action":"pass","Package":"a","Elapsed":60}`
	var out strings.Builder
	r := newReport(&out)
	err := r.readEvents(strings.NewReader(events))
	r.printLongTests()
	if got := out.String(); err != nil || !strings.Contains(got, "a TestLong took 31 s") || strings.Count(got, " took ") != 1 {
		t.Errorf("got %q, %v", got, err)
	}
}
