package failure

import (
	"cmp"
	"strconv"
)

// maxLinesToSummary is how many lines after a Go failure the Finder keeps looking for gotestsum's
// summary.
const maxLinesToSummary = 100_000

var (
	gotestsumRerun = re(` \(re-run (\d+)\) \(`)
	gotestsumRuns  = re(`^DONE (\d+) runs, `)
)

// beginSummaryFailure returns a candidate if the line is the title of a test in gotestsum's summary.
func beginSummaryFailure(line rawLine) *candidate {
	m := gotestsumTitle.FindSubmatch(line.text)
	if m == nil || len(m[2]) == 0 {
		return nil
	}
	c := &candidate{goTest: &goFailure{name: string(m[2]), inSummary: true}, anchor: line.number, proven: true, goDir: string(m[1])}
	c.goTest.addTest(line, new(testOutput))
	return c
}

// goSummary tracks gotestsum's summary. With --rerun-fails the summary lists every failed try, but
// only the failures of the last run fail the build.
type goSummary struct {
	hasBest       bool       // the summary lists the Finder's current candidate
	rerun         int        // the highest number of a re-run so far
	failedRerun   *candidate // the first failure in that re-run
	failedPackage *candidate // the first package that failed outside its tests
}

// awaitsSummary reports whether a summary of gotestsum may still replace the candidate.
func (f *Finder) awaitsSummary() bool {
	c := f.best
	isGoTestFailure := c != nil && c.rule == nil
	return isGoTestFailure && !c.isFinal && f.number-c.anchor < maxLinesToSummary
}

func (f *Finder) followSummary(line rawLine) {
	s := &f.goSummary
	if c := s.failedRerun; c != nil && !c.closed {
		c.addNextLine(f, line)
	}
	switch {
	case hasAnyPrefix(line.text, "=== FAIL: "):
		f.addSummaryTitle(line)
	case hasAnyPrefix(line.text, "FAIL\t") && s.hasBest && s.failedPackage == nil:
		s.failedPackage = f.beginPackageFailure(line)
		if s.failedPackage != nil {
			s.failedPackage.noteGoPackage(line.text)
		}
	case hasAnyPrefix(line.text, "DONE "):
		if s.hasBest {
			f.endSummary(line)
		}
		*s = goSummary{}
	}
}

func (f *Finder) addSummaryTitle(line rawLine) {
	s := &f.goSummary
	c := beginSummaryFailure(line)
	if c == nil {
		return
	}
	if f.best.isBare { // the candidate has no details, as with gotestsum's format standard-quiet
		f.considerCandidate(beginSummaryFailure(line))
	}
	s.hasBest = s.hasBest || (f.best.goTest != nil && f.best.goTest.name == c.goTest.name)
	if rerun := findNumber(gotestsumRerun.FindSubmatch(line.text)); rerun > s.rerun {
		s.rerun = rerun
		s.failedRerun = c
	}
}

// endSummary handles the summary's last line. If gotestsum made several runs, it replaces the
// candidate with the failure from the last run, or with nil if that run had none.
func (f *Finder) endSummary(line rawLine) {
	s := &f.goSummary
	if runs := findNumber(gotestsumRuns.FindSubmatch(line.text)); runs > 0 {
		if s.rerun < runs-1 {
			s.failedRerun = nil
		}
		f.best = nil
		f.goTests = goTests{}
		f.goEvents = goEvents{}
		f.considerCandidate(cmp.Or(s.failedRerun, s.failedPackage))
	}
	if f.best != nil {
		f.best.isFinal = true
	}
}

// findNumber returns the number in the first group of a match, or 0.
func findNumber(match [][]byte) int {
	if match == nil {
		return 0
	}
	n, _ := strconv.Atoi(string(match[1]))
	return n
}
