package main

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestReportOfRealRuns(t *testing.T) {
	for name, c := range map[string]struct {
		body, want string
		ending     string // expected end of the error; empty: no error
	}{
		"pass":        {`t.Log("hidden")`, "ok  \texample", ""},
		"skip":        {`for range 2 { t.Run("", func(t *testing.T) { t.Log("hidden"); t.Skip("needs root") }) }`, "    2  needs root\n", ""},
		"failure":     {`t.Error("wrong sum")`, "wrong sum", "TestA: a_test.go:3: wrong sum"},
		"long output": {`t.Error("wrong\nsum"); for range 99 { t.Output().Write([]byte("dump\n")) }`, "dump", "TestA: a_test.go:3: wrong sum"},
		"crash":       {`go func() { panic("broken") }(); select {}`, "panic: broken", "TestA: panic: broken"},
		"signal":      {`println("SIGSEGV: segmentation violation"); t.Fail()`, "SIGSEGV", "TestA: SIGSEGV: segmentation violation"},
		"sanitizer":   {`println("ThreadSanitizer: CHECK failed"); t.Fail()`, "CHECK", "TestA: ThreadSanitizer: CHECK failed"},
		"race":        {`println("WARNING: DATA RACE")`, "DATA RACE", ""},
		"build error": {`missing()`, "undefined: missing", "example"},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "failure" && name != "build error" {
				testenv.Slow(t, "takes seconds")
			}
			dir := t.TempDir()
			for file, text := range map[string]string{
				"go.mod":    "module example\ngo 1.27\n",
				"a_test.go": "package example\nimport \"testing\"\nfunc TestA(t *testing.T) { " + c.body + " }\n",
			} {
				if err := os.WriteFile(filepath.Join(dir, file), []byte(text), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			cmd := exec.Command("go", "test", "-json", "-vet=off")
			cmd.Dir = dir
			events, _ := cmd.Output() // some runs are meant to fail
			var out strings.Builder
			err := newReport(&out).readEvents(strings.NewReader(string(events)))
			if got := out.String(); !strings.Contains(got, c.want) || strings.Contains(got, "hidden") {
				t.Errorf("want %q in:\n%s", c.want, got)
			}
			if (err == nil) != (c.ending == "") || (err != nil && !strings.HasSuffix(err.Error(), c.ending)) {
				t.Errorf("got error %v, want one that ends with %q", err, c.ending)
			}
		})
	}
}

func TestIncompleteStreamFails(t *testing.T) {
	for _, events := range []string{"", `{"Action":"pass","Package":"a"}` + "\n" + `{"Action":"start","Package":"b"}`} {
		if newReport(io.Discard).readEvents(strings.NewReader(events)) == nil {
			t.Errorf("%q passed", events)
		}
	}
}

func TestNotesOfAPassingPackageAreShown(t *testing.T) {
	const events = `{"Action":"output","Package":"a","Output":"PASS\n"}
{"Action":"output","Package":"a","Output":"note: 2 repeats\n"}
{"Action":"output","Package":"a","Output":"ok a\n"}
{"Action":"pass","Package":"a"}`
	var out strings.Builder
	if err := newReport(&out).readEvents(strings.NewReader(events)); err != nil || !strings.HasPrefix(out.String(), "note: 2 repeats\nok a\n") {
		t.Errorf("got %q, %v", out.String(), err)
	}
}

func TestTestsThatNeverEndedAreNamed(t *testing.T) {
	const events = `{"Action":"run","Package":"a","Test":"TestHangs"}
{"Action":"pause","Package":"a","Test":"TestHangs"}
{"Action":"run","Package":"a","Test":"TestQueued"}
{"Action":"pause","Package":"a","Test":"TestQueued"}
{"Action":"run","Package":"a","Test":"TestPasses"}
{"Action":"pass","Package":"a","Test":"TestPasses"}
{"Action":"cont","Package":"a","Test":"TestHangs"}`
	err := newReport(io.Discard).readEvents(strings.NewReader(events))
	if err == nil || !strings.Contains(err.Error(), "a TestHangs never ended") || strings.Count(err.Error(), "Test") != 1 {
		t.Errorf("the error is %v", err)
	}
}

func TestFailureNamesTheFormToRepeat(t *testing.T) {
	for _, c := range []struct{ slow, release, want string }{
		{"", "", ": go test -run"},
		{"1", "", ": WEIR_TEST_SLOW=1 go test -run"},
		{"1", "1", ": WEIR_TEST_RELEASE=1 go test -run"},
	} {
		t.Setenv("WEIR_TEST_SLOW", c.slow)
		t.Setenv("WEIR_TEST_RELEASE", c.release)
		var out strings.Builder
		if newReport(&out).readEvents(strings.NewReader(`{"Action":"fail","Package":"a"}`)) == nil || !strings.Contains(out.String(), c.want) {
			t.Errorf("want a failure and %q in:\n%s", c.want, &out)
		}
	}
}
