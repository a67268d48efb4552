package logview

import (
	"fmt"
	"strings"
	"testing"
)

func TestSectionsBeginAtMarkersOnly(t *testing.T) {
	for log, want := range map[string]string{
		"\x1b[0Ksection_start:17:a[collapsed=true]\r\x1b[0KInstall\nx\n\x1b[0Ksection_end:18:a\r\x1b[0K\n" +
			"section_start:18:b\r\x1b[0K\n": "1 folded Install|3 end |4 open b",
		"::group::Install\na\n::endgroup::\n--- Test\nb\n+++ Results\r\n~~~ Clean up\n":                       "1 folded Install|3 end |4 folded Test|6 open Results|7 folded Clean up",
		"##[group]\n##[endgroup]\n\x1b[1m--- \x1b[32mGreen\x1b[0m\n":                                          "1 folded Group|2 end |3 folded Green",
		"--- FAIL: TestA (0.00s)\n--- PASS: TestB (0.00s)\n--- SKIP: TestC\n--- BENCH: BenchmarkD\n":          "",
		"--- a/x.sql\n+++ b/x.sql\n@@ -1,2 +1,2 @@\n--- old comment\n+++ counter\n same\n--- Next\n":          "7 folded Next",
		"--- want\n+++ got\nx\n--- old.txt\t2026-01-01\n+++ new.txt\t2026-01-01\n":                            "",
		"---\n--- \n----- Captured stdout -----\n--- host ping statistics ---\n    ~~~ ^\n~~~ ^ ~~\n--- !x\n": "",
		"+++ dirname x\n+++ pwd\n++ cd .\n+++ id\n+ echo '+++ Real'\n+++ Real\n":                              "6 open Real",
	} {
		x := newIndex(nil)
		for i := range len(log) {
			x.addBytes([]byte(log[i : i+1]))
		}
		var steps []string
		for _, s := range x.sections.steps {
			steps = append(steps, fmt.Sprint(s.Line, " ", s.Kind, " ", s.Title))
		}
		if have := strings.Join(steps, "|"); have != want {
			t.Errorf("%q has %q, want %q", log, have, want)
		}
	}
}
