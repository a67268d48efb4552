//go:build linux

package processtest

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/testenv"
)

const (
	sameBuildWarning = "::warning title=weir::This step has already submitted the same build"
	oldResultWarning = "::warning title=weir::Nothing runs again"
)

var stepOutput = regexp.MustCompile(`^job=(\d+)\n$`)

// runStep submits a build as a GitHub Actions step does, checks the warnings, and returns the job's
// id from the step's outputs. An empty attempt simulates a CI system that does not report the
// attempt number.
func (w *world) runStep(ci, attempt string, flags []string, warnings ...string) (job string) {
	w.t.Helper()
	outputs := filepath.Join(w.t.TempDir(), "outputs")
	variables := []string{"GITHUB_ACTIONS=true", "GITHUB_RUN_ATTEMPT=" + attempt, "BUILDKITE_RETRY_COUNT=", "GITHUB_OUTPUT=" + outputs}
	args := slices.Concat(variables, []string{w.program, "submit", "--ci", "auto"}, flags, []string{"--", "true"})
	a := w.launch(exec.Command("env", args...), ci).wait()
	for _, warning := range []string{sameBuildWarning, oldResultWarning} {
		wanted := slices.Contains(warnings, warning)
		if a.Code != 0 || strings.Contains(a.Out+a.Err, warning) != wanted {
			w.t.Fatalf("attempt %q with %q: exit code %d; should it say %q? %v\n%s%s", attempt, flags, a.Code, warning, wanted, a.Out, a.Err)
		}
	}
	text, err := os.ReadFile(outputs)
	w.Must(err)
	found := stepOutput.FindSubmatch(text)
	if found == nil {
		w.t.Fatalf("the step's outputs are %q", text)
	}
	return string(found[1])
}

func testMatrixEntries(w *world, ci string) {
	entry := func(step, name string, more ...string) []string {
		return append([]string{"--ci-step", step, "--name", name}, more...)
	}
	check := func(what, job, earlier string, wantSame bool) {
		if (job == earlier) != wantSame {
			w.t.Errorf("%s got job %s after job %s", what, job, earlier)
		}
	}
	a := w.runStep(ci, "1", entry("matrix", "a"))
	b := w.runStep(ci, "1", entry("matrix", "b"), sameBuildWarning)
	check("another entry", b, a, false)
	check("an equal entry", w.runStep(ci, "1", entry("matrix", "a"), sameBuildWarning, oldResultWarning), a, true)
	check("a retry", w.runStep(ci, "2", entry("matrix", "b", "--detach"), oldResultWarning), b, true)
	late := w.runStep(ci, "2", entry("matrix", "c"))
	check("an entry that began in a retry", late, a, false)
	check("an entry that began in a retry", late, b, false)
	check("an entry with its variable", w.runStep(ci, "1", entry("matrix", "a", "--env", "DB=a")), a, false)

	cached := func(name, key string) []string { return entry("cached", name, "--cache", "build", "--cache-key", key) }
	gcc := w.runStep(ci, "1", cached("gcc", "gcc"))
	check("a retry with another cache", w.runStep(ci, "2", cached("clang", "clang")), gcc, false)
	check("an entry with its own cache", w.runStep(ci, "1", cached("tcc", "tcc"), sameBuildWarning), gcc, false)
	check("the same name with another cache", w.runStep(ci, "1", cached("gcc", "other"), sameBuildWarning), gcc, false)
	check("a retry with its cache", w.runStep(ci, "2", cached("gcc", "gcc"), oldResultWarning), gcc, true)

	only := w.runStep(ci, "1", entry("single", "try 1"))
	for _, attempt := range []string{"2", ""} {
		check("a retry under a new name", w.runStep(ci, attempt, entry("single", "try 2"), sameBuildWarning, oldResultWarning), only, true)
	}

	secret := "token:" + filepath.Join(w.makeTree("echo swordfish > token"), "token")
	staging := w.runStep(ci, "1", entry("deploy", "staging", "--secret", secret))
	check("a retry with secrets", w.runStep(ci, "2", entry("deploy", "staging", "--secret", secret), oldResultWarning), staging, true)
	check("another name with secrets", w.runStep(ci, "2", entry("deploy", "production", "--secret", secret), sameBuildWarning), staging, false)
}

func testFailureAdvice(w *world, ci string) {
	w.checkAnswer(w.weir(ci, "submit", "--", "FOO=1", "make"), 1, "put --env FOO=VALUE before the --")
	w.checkAnswer(w.weir(ci, "submit", "--", "FOO=/usr/lib", "make"), 1, "put --env FOO=VALUE before the --")

	job := strings.TrimSpace(w.ok(ci, "submit", "--detach", "--", "sh", "-c", "echo 'a.c:4:1: error: no such thing'; exit 1"))
	w.checkAnswer(w.weir(ci, "job", "wait", job), 1)
	for _, format := range []string{"json", "json=v2"} {
		var shown struct {
			FirstError struct{ Text, Place string } `json:"first_error"`
		}
		w.Must(json.Unmarshal([]byte(w.ok(ci, "job", "show", job, "-o", format)), &shown))
		if first := shown.FirstError; first.Text != "a.c:4:1: error: no such thing" || first.Place != "a.c:4" {
			w.t.Errorf("-o %s has the first error %+v", format, first)
		}
	}
}

// testLongDiff checks that CI's annotation and weir job show name the failed test, and mark the lines that they
// leave out of its diff.
func testLongDiff(w *world, ci string) {
	log := testenv.FailWithLongDiff(w.t, "-v")
	outputs := filepath.Join(w.t.TempDir(), "outputs")
	submit := exec.Command("env", "GITHUB_ACTIONS=true", "GITHUB_OUTPUT="+outputs, w.program, "submit", "--ci", "auto",
		"--", "sh", "-c", `printf %s "$1"; exit 1`, "sh", log)
	a := w.launch(submit, ci).wait()
	w.checkAnswer(a, 1, "%0A[lines left out]%0A", "%0A    --- FAIL: TestPrices/in_euros")
	text, err := os.ReadFile(outputs)
	w.Must(err)
	job := strings.TrimSpace(strings.TrimPrefix(string(text), "job="))
	w.checkAnswer(w.weir(ci, "job", "show", job), 0, "\n  [lines left out]\n", "\n      --- FAIL: TestPrices/in_euros")
}
