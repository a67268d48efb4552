//go:build linux && !quick

package replaytest

import (
	"flag"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
)

var (
	seed     = flag.Uint64("seed", 1, "decides the history")
	branches = flag.Int("branches", 2, "`number` of branches in the history")
)

func TestMain(m *testing.M) { os.Exit(weirtest.Main(m)) }

// intendedDifference is a correction of what a release did. It counts only in a comparison with that
// release, so it can be deleted after the next one.
type intendedDifference struct {
	release   string
	situation situation
	aspects   []string
	changelog string // the reason, as CHANGELOG.md gives it
}

var intendedDifferences = listForSituations(
	intendedDifference{release: "0.13.0", aspects: []string{"git log --format=%H%d"}, changelog: "a job gets the commits of all pushed refs"},
	pushedCommit, dirtyTree, unpushedCommit, unpushedDeletion, pushedMerge)

// listForSituations returns a copy of a difference for each situation.
func listForSituations(d intendedDifference, situations ...situation) (list []intendedDifference) {
	for _, s := range situations {
		d.situation = s
		list = append(list, d)
	}
	return list
}

func TestReplayGivesTheResultsOfTheLastRelease(t *testing.T) {
	testenv.Slow(t, "runs two clusters as processes, one of the last release")
	testenv.Need(t, "make", "make")
	released := weirtest.ReleasedProgram(t)
	c := &comparison{t: t, release: readVersion(t, released), intended: intendedDifferences, hasOccurred: map[int]bool{}}
	old, current := startUser(t, released), startUser(t, weirtest.Program(t))

	for i, s := range generateHistory(*seed, *branches) {
		t.Logf("step %d, %s:\n%s", i+1, s.situation, s.script)
		old.runScript(usersTree, s.script)
		current.runScript(usersTree, s.script)
		localAnswers := current.askGitLocally(s)
		for _, command := range []string{"run", "exec"} {
			c.compareJobs(s, "git in weir "+command, old.askGit(s, command), current.askGit(s, command), localAnswers)
			built := current.build(s, command)
			checkBuildHasRun(t, s, built)
			c.compareJobs(s, "make in weir "+command, old.build(s, command), built, nil)
		}
	}
	c.checkIntendedDifferencesOccurred()
}

func readVersion(t *testing.T, program string) string {
	return strings.Fields(weirtest.MustRun(t, exec.Command(program, "--version")))[1]
}

// checkBuildHasRun keeps the test from passing because both programs fail in the same way.
func checkBuildHasRun(t *testing.T, s step, r jobResult) {
	t.Helper()
	hasSucceeded := r.aspects[exitCode] == "0\n"
	if hasSucceeded != (s.exitCode == 0) || !strings.Contains(r.aspects[usersFiles], "build/app") {
		t.Fatalf("a build that makes build/app and exits with %d gives %q\n%s", s.exitCode, r.aspects, r.messages)
	}
}

// comparison judges the differences from a release.
type comparison struct {
	t           *testing.T
	release     string
	intended    []intendedDifference
	hasOccurred map[int]bool // by the index in intended
}

// compareJobs reports each difference that is not intended. After an intended one, git must answer
// as it does locally.
func (c *comparison) compareJobs(s step, job string, old, current jobResult, localAnswers map[string]string) {
	c.t.Helper()
	aspects := maps.Clone(old.aspects)
	maps.Copy(aspects, current.aspects)
	for _, aspect := range slices.Sorted(maps.Keys(aspects)) {
		got, want, source := current.aspects[aspect], old.aspects[aspect], "release "+c.release
		if got == want {
			continue
		}
		if i := c.findIntendedDifference(s, aspect); i >= 0 {
			c.hasOccurred[i] = true
			localAnswer, ok := localAnswers[aspect]
			if !ok || got == localAnswer {
				continue
			}
			want, source = localAnswer, "the user's own git"
		}
		c.t.Errorf("%s, %s: %q differs\n%s has:\n%sthis program has:\n%sand says:\n%s",
			s.situation, job, aspect, source, listLinesOnlyIn(want, got), listLinesOnlyIn(got, want), current.messages)
	}
}

// findIntendedDifference returns an index in c.intended, or -1.
func (c *comparison) findIntendedDifference(s step, aspect string) int {
	return slices.IndexFunc(c.intended, func(d intendedDifference) bool {
		return d.release == c.release && d.situation == s.situation && slices.Contains(d.aspects, aspect)
	})
}

func (c *comparison) checkIntendedDifferencesOccurred() {
	for i, d := range c.intended {
		if d.release == c.release && !c.hasOccurred[i] {
			c.t.Errorf("%s: this program answers as release %s does, but the changelog says: %s", d.situation, d.release, d.changelog)
		}
	}
}

// listLinesOnlyIn returns the first lines of a text that another text lacks.
func listLinesOnlyIn(text, other string) string {
	const maxLines = 10
	otherLines := slices.Collect(strings.Lines(other))
	var lines []string
	for line := range strings.Lines(text) {
		if len(lines) < maxLines && !slices.Contains(otherLines, line) {
			lines = append(lines, "\t"+line)
		}
	}
	return strings.Join(lines, "")
}
