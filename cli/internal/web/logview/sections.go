package logview

import (
	"bytes"
	"strconv"
	"strings"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/internal/text/term"
)

const maxSteps = 2000

// StepKind says whether a step is initially shown open or folded.
type StepKind string

// The kinds of steps.
const (
	Open   StepKind = "open"
	Folded StepKind = "folded"
	End    StepKind = "end" // not a step: it ends the previous step, and the following lines belong to no step
)

// Step is a section of a log. It begins with a line in which the build or its engine announces it, and
// lasts until the next one.
type Step struct {
	Line  int
	Title string
	Kind  StepKind
	At    int64 `json:",omitempty"` // when it began, in milliseconds since the epoch; 0 if unknown

	offset   int64
	marker   string // the marker that precedes the title in the line
	untitled bool   // the line has no title of its own
}

// markers are the line prefixes that begin or end a section in GitHub Actions and Buildkite.
var markers = []struct {
	text string
	kind StepKind
}{
	{"::group::", Folded}, {"##[group]", Folded}, {"::endgroup::", End}, {"##[endgroup]", End},
	{"--- ", Folded}, {"~~~ ", Folded}, {"+++ ", Open},
}

var (
	// notTitle matches text after "--- ", "+++ " or "~~~ " that is not a section title: Go's test
	// results, file names in a diff, separator lines with text in the middle, and YAML documents.
	notTitle     = lazyregexp.New(`^((FAIL|PASS|SKIP|BENCH): |[ab]/|/dev/null|[!#{|>]|[-+~^ ]*$)|\t|(--|\+\+\+|~~)$`)
	gitLabMarker = lazyregexp.New(`section_(start|end):\d+:([\w.-]+)(\[[^]]*\])?\r`)
	hunkHeader   = lazyregexp.New(`^@@ -\d+(?:,(\d+))? \+\d+(?:,(\d+))? @@`)
)

// sections finds the steps of a log.
type sections struct {
	steps    []Step                 // existing elements never change, so copies of the slice stay valid
	isStep   func(line []byte) bool // nil if the engine announces no steps
	oldLines int                    // old and new lines that remain in the current diff hunk
	newLines int
	// Number of the last line of a shell trace (set -x) at a depth near three. At depth three,
	// trace lines begin with "+++ ", like a marker.
	traced int
}

// addLine checks whether a complete line begins or ends a step. head is the beginning of the line.
func (s *sections) addLine(head []byte, number int, offset int64) {
	mayBeGitLabMarker := head[0] == 0x1b || head[0] == 's'
	if mayBeGitLabMarker && len(s.steps) < maxSteps && s.addGitLabStep(head, Step{Line: number, offset: offset}) {
		return
	}
	if head[0] == 0x1b || head[0] == '\r' {
		head = append(term.Text(head), '\n')
	}
	if s.isInHunk(head) || len(s.steps) == maxSteps {
		return
	}
	step := Step{Line: number, Kind: Open, offset: offset}
	switch head[0] {
	case ':', '#', '-', '~', '+':
		if !s.parseMarker(head, &step) {
			return
		}
	default:
		if s.isStep == nil || !s.isStep(head) {
			return
		}
	}
	if step.Kind != End {
		step.Title = strings.TrimSpace(strings.TrimPrefix(string(term.Text(head)), step.marker))
	}
	if step.Title == "" && step.Kind != End {
		step.Title = "Group"
		step.marker = ""
		step.untitled = true
	}
	s.steps = append(s.steps, step)
}

// addGitLabStep adds a step if the line has a GitLab section marker, and reports whether it did. It
// needs the raw line, because a carriage return after the marker hides it in the rendered text.
func (s *sections) addGitLabStep(head []byte, step Step) bool {
	if !bytes.Contains(head, []byte("section_")) {
		return false
	}
	all := gitLabMarker.FindAllSubmatch(head, -1)
	if all == nil {
		return false
	}
	m := all[len(all)-1] // a line may end one section and begin the next
	title := head[bytes.LastIndex(head, m[0])+len(m[0]):]
	step.Title = strings.TrimSpace(string(term.Text(title)))
	step.Kind = Open
	switch {
	case string(m[1]) == "end" && step.Title != "":
		return false // an end marker's line is hidden, but this line also has output to show
	case string(m[1]) == "end":
		step.Kind = End
	case bytes.Contains(m[3], []byte("collapsed=true")):
		step.Kind = Folded
	}
	if step.Title == "" && step.Kind != End {
		step.Title = string(m[2])
		step.untitled = true
	}
	s.steps = append(s.steps, step)
	return true
}

// parseMarker reports whether a line is a marker, and fills in the step.
func (s *sections) parseMarker(head []byte, step *Step) bool {
	if bytes.HasPrefix(head, []byte("++ ")) || bytes.HasPrefix(head, []byte("++++")) {
		for line := step.Line - 1; s.retractStep(line, "+++ "); line-- {
		}
		s.traced = step.Line
	}
	for _, m := range markers {
		title, ok := bytes.CutPrefix(head, []byte(m.text))
		if !ok {
			continue
		}
		step.Kind = m.kind
		step.marker = m.text
		if m.text == "+++ " && s.traced == step.Line-1 && s.traced > 0 {
			s.traced++
			return false
		}
		if m.text == "+++ " && s.retractStep(step.Line-1, "--- ") {
			// "---" followed by "+++" gives the file names of a diff
			return false
		}
		return !strings.HasSuffix(m.text, " ") || !notTitle.Match(bytes.TrimRight(title, " \r\n"))
	}
	return false
}

// retractStep removes the last step if it began at the given line with the given marker, and
// reports whether it did.
func (s *sections) retractStep(line int, marker string) bool {
	n := len(s.steps) - 1
	if n < 0 || s.steps[n].Line != line || s.steps[n].marker != marker {
		return false
	}
	s.steps = s.steps[:n:n]
	return true
}

// isInHunk reports whether a line belongs to a hunk of a diff, where a removed "-- comment" looks like a marker.
func (s *sections) isInHunk(head []byte) bool {
	switch first := head[0]; {
	case first == '@':
		if m := hunkHeader.FindSubmatch(head); m != nil {
			s.oldLines, s.newLines = countOrOne(m[1]), countOrOne(m[2])
			return true
		}
	case first == '-' && s.oldLines > 0:
		s.oldLines--
		return true
	case first == '+' && s.newLines > 0:
		s.newLines--
		return true
	case (first == ' ' || first == '\n') && s.oldLines > 0 && s.newLines > 0:
		s.oldLines, s.newLines = s.oldLines-1, s.newLines-1
		return true
	case first == '\\':
		return true
	}
	s.oldLines, s.newLines = 0, 0
	return false
}

func countOrOne(digits []byte) int {
	if n, err := strconv.Atoi(string(digits)); err == nil {
		return n
	}
	return 1
}
