package failure

import (
	"slices"
	"strconv"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
)

// candidate is an error in the log that may be the cause of the failure. It collects the log lines
// that belong to the error.
type candidate struct {
	rule   *rule      // the rule that matched; nil for a Go test or package
	goTest *goFailure // nil unless the error is a failed Go test
	lines  []Line
	anchor int  // the number of the line to look at first
	seeks  bool // still waiting for a line that matches rule.anchor
	proven bool
	closed bool // no more lines belong to it

	start, end int // as in Excerpt

	file     string
	fileLine int
	dir      string // the directory that the build tool had entered

	goPackage string // the import path of a Go test's package
	goDir     string // the package's directory in the module, as gotestsum names it
	isBare    bool   // the lines say only that a Go package failed, not why
	isFinal   bool   // gotestsum's summary has confirmed this candidate

	ctestNumber string // the number of the test that printed the error under ctest -V
}

// startCandidate starts a candidate at a line that matches the rule. It returns nil if the rule
// needs a header line and the preceding lines have none.
func (r *rule) startCandidate(f *Finder, line rawLine) *candidate {
	c := &candidate{rule: r, anchor: line.number, proven: r.proven, seeks: r.anchor != nil}
	before := f.linesBefore(max(r.lookBack, r.before))
	from := max(len(before)-r.before, 0)
	if r.header != nil {
		i := len(before) - 1
		for i >= 0 && !r.header.MatchString(before[i].Text) {
			i--
		}
		if i >= 0 {
			from = i
			c.proven = c.proven || r.provenByHeader
		} else if r.needsHeader {
			return nil
		}
	}
	if r.hidesHeader {
		from++
	}
	for _, l := range append(before[from:], line.copyToLine()) {
		c.addLine(l)
	}
	return c
}

func (c *candidate) addLine(l Line) {
	if len(c.lines) > 0 && c.rule.skip != nil && c.rule.skip.MatchString(l.Text) {
		return
	}
	c.end = l.position
	// Always keep the first line, which is the title.
	if len(c.lines) == 0 || (len(c.lines) < maxLines && !libraryFrame.MatchString(l.Text)) {
		c.lines = append(c.lines, l)
	}
	if c.file == "" && c.rule.place != nil {
		c.file, c.fileLine = findPlace(c.rule.place, l.Text)
	}
}

// findPlace returns the file and the line that the first two groups of a pattern match.
func findPlace(place *lazyregexp.Regexp, text string) (file string, line int) {
	if m := place.FindStringSubmatch(text); m != nil && !libraryFrame.MatchString(text) {
		if line, err := strconv.Atoi(m[2]); err == nil {
			return m[1], line
		}
	}
	return "", 0
}

// addNextLine adds the next line of the log, or closes the candidate.
func (c *candidate) addNextLine(f *Finder, line rawLine) {
	const maxLinesAfterAnchor = 200 // how many lines after the anchor may still name the source file
	switch r := c.rule; {
	case c.goTest != nil:
		c.closed = !c.goTest.addLine(line, &f.goTests)
	case r.stop != nil && r.stop.Match(line.text), IsWorkersLine(line.text):
		c.closed = true
		c.proven = c.proven && (!r.needsBody || len(c.lines) > 1)
	case r.chain != nil && r.chain.Match(line.text):
		c.lines = append(c.lines[:1], line.copyToLine())
		c.anchor = line.number
		c.seeks = true
		c.file = ""
		c.fileLine = 0
	case c.seeks && r.anchor.Match(line.text): // keep the title, and drop the lines up to just before this anchor
		title := c.lines[0]
		begun := c.anchor
		c.lines = nil
		c.anchor = line.number
		c.seeks = false
		c.file = ""
		before := slices.DeleteFunc(f.linesBefore(3), func(l Line) bool { return l.Number <= begun })
		for _, l := range slices.Concat([]Line{title}, before, []Line{line.copyToLine()}) {
			c.addLine(l)
		}
	case c.seeks && len(c.lines) == maxLines:
		c.end = line.position
	default:
		c.addLine(line.copyToLine())
		c.closed = !c.seeks && r.chain == nil && line.number-c.anchor > maxLinesAfterAnchor
	}
}

func (c *candidate) excerpt() Excerpt {
	e := Excerpt{Lines: c.lines, Line: c.anchor, IsError: true, File: c.file, FileLine: c.fileLine, start: c.start, end: c.end}
	if c.goTest != nil {
		e = c.goTest.excerpt()
	}
	e.dir = c.dir
	if c.rule == nil || c.rule.inGoTest {
		e.goPackage = c.goPackage
		e.goDir = c.goDir
	}
	return e
}
