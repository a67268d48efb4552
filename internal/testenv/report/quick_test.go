package main

import (
	"strings"
	"testing"
	"testing/synctest"
)

const passingEvents = `{"Action":"pass","Package":"a","Test":"TestLong","Elapsed":31}
{"Action":"pass","Package":"a","Test":"TestBrief","Elapsed":29}
{"Action":"output","Package":"a","Output":"ok a\n"}
{"Action":"pass","Package":"a","Elapsed":60}
{"Action":"output","Package":"b","Test":"TestSlow","Output":"    b_test.go:1: needs root\n"}
{"Action":"skip","Package":"b","Test":"TestSlow"}
{"Action":"pass","Package":"b"}
`

func makeQuickReport(t *testing.T, events string) (text string, err error) {
	var out strings.Builder
	r := newReport(&out)
	r.isQuick, r.total = true, 2
	synctest.Test(t, func(*testing.T) { err = r.readEvents(strings.NewReader(events)) })
	return out.String(), err
}

func TestQuickReportHasProgressAndThreeLines(t *testing.T) {
	const want = `    1 of 2 packages, 2 tests passed

ok: 2 tests and subtests passed in 2 packages.
Slowest: a TestLong, 31 s.
Skipped: at least 1, slow or needing more than git. They need WEIR_TEST_SLOW=1: see docs/contributing.md.
`
	if got, err := makeQuickReport(t, passingEvents); err != nil || got != want {
		t.Errorf("got %v and:\n%s", err, got)
	}
}

func TestQuickReportShowsFailuresInFull(t *testing.T) {
	got, err := makeQuickReport(t, passingEvents+`{"Action":"output","Package":"c","Test":"TestSum","Output":"wrong sum\n"}
{"Action":"fail","Package":"c","Test":"TestSum"}
{"Action":"output","Package":"c","Output":"FAIL c\n"}
{"Action":"fail","Package":"c"}`)
	if err == nil || !strings.Contains(got, "wrong sum\nFAIL c\n") || strings.Contains(got, "ok:") {
		t.Errorf("got %v and:\n%s", err, got)
	}
}
