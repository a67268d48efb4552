package failure

import (
	"slices"
	"strings"
)

// gapMark stands in an excerpt for the lines that it leaves out.
const gapMark = "[lines left out]"

// Line is a line of a log as a terminal shows it, without colours.
type Line struct {
	Number int // counted from 1
	Text   string

	// position counts from 1 too, but only the build's own lines that are not blank. With go test -json, each
	// package counts by itself. So two lines have a gap between them if their positions are not adjacent.
	position int
}

// Excerpt is the part of a log that best explains a failure.
type Excerpt struct {
	Lines   []Line // in order, but not always adjacent; none if the build wrote nothing
	Line    int    // the number of the line to look at first
	IsError bool   // an error was recognized; otherwise these are the last lines

	File     string // the source file, as the tool named it; may be empty
	FileLine int
	dir      string // the directory that make or a similar tool had entered

	goPackage, goDir string // see the fields of the same names in candidate

	// These are the positions of the whole error's first and last line. 0 means the same as in Lines.
	start, end int

	titles []Line // those of Lines that name the failed tests
}

// Rows returns the lines to show, without the indentation that all of them share. They begin with the failed
// tests' names, also where go test -v prints those last. A row with the number 0 marks each place where lines
// are left out.
func (e Excerpt) Rows() []Line {
	rows := e.markGaps()
	if len(e.titles) == 0 || e.titles[0].Number == e.Lines[0].Number {
		return rows
	}
	var titles, rest []Line
	for _, row := range rows {
		if slices.ContainsFunc(e.titles, func(title Line) bool { return title.Number == row.Number }) {
			titles = append(titles, row)
		} else {
			rest = append(rest, row)
		}
	}
	return append(titles, slices.Compact(rest)...) // two gaps may now be adjacent
}

// markGaps returns the rows in the order of the log.
func (e Excerpt) markGaps() (rows []Line) {
	indent := maxWidth
	for _, l := range e.Lines {
		indent = min(indent, len(l.Text)-len(strings.TrimLeft(l.Text, " ")))
	}
	next := e.start
	for _, l := range e.Lines {
		if next != 0 && l.position > next {
			rows = append(rows, Line{Text: gapMark})
		}
		next = l.position + 1
		l.Text = l.Text[indent:]
		rows = append(rows, l)
	}
	if len(rows) > 0 && e.end >= next {
		rows = append(rows, Line{Text: gapMark})
	}
	return rows
}

// Texts returns the texts of Rows.
func (e Excerpt) Texts() (texts []string) {
	for _, row := range e.Rows() {
		texts = append(texts, row.Text)
	}
	return texts
}
