package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/testenv"
)

// maxQuickSeconds is how long a test may take under -short.
const maxQuickSeconds = 30

// coverage says how much of each top-level test has run, by package and name. The name "" stands for TestMain.
type coverage map[string]map[string]testRun

type testRun struct {
	isPartial bool // it was skipped or shrunk, or one of its subtests
	seconds   float64
}

func (c coverage) recordEvent(e event) {
	if c[e.Package] == nil {
		c[e.Package] = map[string]testRun{}
	}
	name, _, _ := strings.Cut(e.Test, "/")
	run := c[e.Package][name]
	// A package without test files is "skipped" too.
	run.isPartial = run.isPartial || (e.Action == "skip" && name != "") || strings.HasSuffix(e.Output, testenv.ShrunkMark+"\n")
	run.seconds = max(run.seconds, e.Elapsed)
	c[e.Package][name] = run
}

// listRest returns the tests that have not run in full, by package.
func (c coverage) listRest() (map[string][]string, error) {
	rest := map[string][]string{}
	for pkg, tests := range c {
		for _, name := range slices.Sorted(maps.Keys(tests)) {
			if name != "" && (tests[name].isPartial || tests[""].isPartial) {
				rest[pkg] = append(rest[pkg], name)
			}
		}
		if tests[""].isPartial && rest[pkg] == nil {
			return nil, fmt.Errorf("%s names none of its tests under -short: its TestMain must call m.Run", pkg)
		}
	}
	return rest, nil
}

// readAndSaveRest reports a run with -short. The file exists afterwards only if the run has passed.
func (r *report) readAndSaveRest(in io.Reader, file string) error {
	if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := r.readEvents(in); err != nil {
		return err
	}
	r.printLongTests()
	rest, err := r.ran.listRest()
	if err != nil {
		return err
	}
	text, err := json.MarshalIndent(rest, "", "\t")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	return os.WriteFile(file, text, 0o644)
}

// printLongTests only warns, since a busy machine makes any test long.
func (r *report) printLongTests() {
	for _, pkg := range slices.Sorted(maps.Keys(r.ran)) {
		for _, name := range slices.Sorted(maps.Keys(r.ran[pkg])) {
			if took := r.ran[pkg][name].seconds; name != "" && took > maxQuickSeconds {
				r.printf("%s %s took %.0f s: if it also does on an idle machine, begin it with testenv.Slow\n", pkg, name, took)
			}
		}
	}
}

// runRest runs and reports the tests that readAndSaveRest has listed. The packages in first start before the others.
func (r *report) runRest(file string, first, goTest []string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return fmt.Errorf("make test must pass first: %w", err)
	}
	var rest map[string][]string
	if err := json.Unmarshal(text, &rest); err != nil {
		return fmt.Errorf("read %s: %w", file, err)
	}
	if len(goTest) == 0 || len(rest) == 0 {
		return fmt.Errorf("-run-rest needs a command, and tests in %s", file)
	}
	return r.runTests(rest, first, goTest)
}

// runTests runs and reports tests, by package, and fails if one of them does not run.
func (r *report) runTests(tests map[string][]string, first, goTest []string) error {
	cmd := exec.Command(goTest[0], slices.Concat(goTest[1:], selectTests(tests, first))...)
	cmd.Stderr = os.Stderr
	events, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	err = r.readEvents(events)
	_ = events.Close() // in case it was not read to its end
	return cmp.Or(err, cmd.Wait(), r.ran.checkHasRun(tests))
}

// selectTests returns the arguments of go test. It takes one pattern for all packages, so a quick test runs again
// if a slow one elsewhere has its name.
func selectTests(rest map[string][]string, first []string) []string {
	rank := func(pkg string) int {
		if i := slices.IndexFunc(first, func(dir string) bool { return strings.HasSuffix(pkg, strings.TrimPrefix(dir, ".")) }); i >= 0 {
			return i
		}
		return len(first)
	}
	packages := slices.SortedFunc(maps.Keys(rest), func(a, b string) int { return cmp.Or(rank(a)-rank(b), cmp.Compare(a, b)) })
	names := slices.Concat(slices.Collect(maps.Values(rest))...)
	slices.Sort(names)
	return append([]string{"-run", "^(" + strings.Join(slices.Compact(names), "|") + ")$"}, packages...)
}

func (c coverage) checkHasRun(tests map[string][]string) error {
	var missing []error
	for _, pkg := range slices.Sorted(maps.Keys(tests)) {
		for _, name := range tests[pkg] {
			if _, ok := c[pkg][name]; !ok {
				missing = append(missing, fmt.Errorf("%s %s did not run", pkg, name))
			}
		}
	}
	return errors.Join(missing...)
}
