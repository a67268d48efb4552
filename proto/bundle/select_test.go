//go:build unix

package bundle

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

func TestMatchSelects(t *testing.T) {
	root := makeTree(t, `
mkdir -p bin a/b .git/logs sub/.git empty
touch bin/app bin/app.o bin/.hidden a/junit.xml a/b/junit.xml a.txt .git/HEAD .git/logs/junit.xml sub/.git/HEAD 'a/[id].js'
ln -s bin link; mkfifo bin/pipe`)
	const pipe = ` [skipped "bin/pipe": it is a named pipe]`
	for patterns, want := range map[string]string{
		"bin/app":             "bin/ bin/app [] []",
		"./bin/":              "bin/ bin/.hidden bin/app bin/app.o []" + pipe,
		"!**/*.o bin/*":       "bin/ bin/.hidden bin/app []" + pipe,
		"**/junit.xml":        "a/ a/b/ a/b/junit.xml a/junit.xml [] []",
		"a !a/b !*/*.js":      "a/ a/junit.xml [] []",
		". !a !bin":           "a.txt empty/ link sub/ [] []",
		".git/HEAD":           ".git/ .git/HEAD [] []",
		"**/.git/HEAD":        ".git/ .git/HEAD sub/ sub/.git/ sub/.git/HEAD [] []",
		"**/HEAD":             " [**/HEAD] []",
		"link link/app":       "link [link/app] []",
		"{a/b,bin}/{app,j*}":  "a/ a/b/ a/b/junit.xml bin/ bin/app [] []",
		"a/[id].js":           "a/ a/[id].js [] []",
		"a.txt *.txt nothing": "a.txt [nothing] []",
		"empty":               "empty/ [] []",
	} {
		s, err := Match(root, strings.Fields(patterns), Limits{})
		check(t, err)
		if got := fmt.Sprint(joinNames(s.Entries), " ", s.Unmatched, s.Skipped); got != want {
			t.Errorf("%s:\ngot  %s\nwant %s", patterns, got, want)
		}
	}
}

func TestPatternsSearchOnlyWhereTheyCanMatch(t *testing.T) {
	set, err := parsePatterns([]string{"out/*/report.xml", "src/**/*.log", "!src/vendor"})
	check(t, err)
	for dir, want := range map[string]bool{
		"out": true, "out/a": true, "out/a/b": false, "node_modules": false, "src/a/b": true, "src/vendor": false,
	} {
		if _, search := set.classify(dir); search != want {
			t.Errorf("search %s: got %v", dir, search)
		}
	}
}

func TestCheckPatternRefuses(t *testing.T) {
	for _, text := range []string{"", "!", "/etc", "!/etc", "..", "a/../b", "a[", "{a", "a\x00", strings.Repeat("{,}", 40)} {
		if CheckPattern(text) == nil {
			t.Errorf("accepted %q", text)
		}
	}
}

func TestSelectionNamesTheLimit(t *testing.T) {
	root := makeTree(t, "mkdir d; printf 12345 > d/a; ln d/a d/b")
	_, err := All(root, Limits{Files: 3, Bytes: 5})
	check(t, err)
	for limits, want := range map[Limits]LimitError{{Files: 2}: {LimitFiles, 2}, {Bytes: 4}: {LimitBytes, 4}} {
		_, err := All(root, limits)
		if got, ok := errors.AsType[*LimitError](err); !ok || *got != want {
			t.Errorf("%+v: got %v", limits, err)
		}
	}
}

func TestFingerprintIgnoresOnlyTimes(t *testing.T) {
	root := makeTree(t, "echo 1 > f; ln -s f l")
	fingerprint := func() string {
		s, err := All(root, Limits{})
		check(t, err)
		return s.Fingerprint()
	}
	for _, change := range []string{"touch -t 200101010101 f", "echo 2 >> f", "chmod +x f", "mv f g", "ln -sf g l", "mkdir d"} {
		before := fingerprint()
		runShell(t, root.Name(), change)
		if same := fingerprint() == before; same != strings.HasPrefix(change, "touch") {
			t.Errorf("%s: the fingerprint stayed the same: %v", change, same)
		}
	}
}
