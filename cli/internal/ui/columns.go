package ui

import (
	"slices"
	"strings"

	"github.com/charmbracelet/x/ansi"
)

// Column describes a column of a list that adapts to the terminal's width.
type Column struct {
	Title string
	// Room is the width at which the column is useful. The column is made narrower than that only
	// when no more columns can be dropped. If Room is 0, the column is never shortened.
	Room int
	// DropOrder is the order in which columns are dropped when space is short: 1 is dropped first,
	// and 0 never.
	DropOrder int
	KeepEnd   bool // shorten cells by cutting off their start, not their end
	// SpareRoom is how much of Room goes to the next column if most of this column's cells are empty.
	SpareRoom int
}

const (
	columnGap      = 2
	minColumnWidth = 6
)

// FitColumns returns a heading and a line for each row, at most width columns wide. It leaves out
// columns that are empty in all rows. With a width of 0, nothing is shortened or left out.
func FitColumns(columns []Column, rows [][]string, width int) []string {
	widths := make([]int, len(columns)) // a width of 0 means that the column is dropped
	titles := make([]string, len(columns))
	for i, c := range columns {
		titles[i] = c.Title
		for _, row := range rows {
			widths[i] = max(widths[i], ansi.StringWidth(Clean(row[i])))
		}
		if widths[i] > 0 || width == 0 || len(rows) == 0 {
			widths[i] = max(widths[i], len(c.Title))
		}
	}
	if width > 0 {
		narrowColumns(passOnSpareRoom(columns, rows), widths, width)
	}
	var lines []string
	for _, row := range slices.Concat([][]string{titles}, rows) {
		var line strings.Builder
		for i, cell := range row {
			if widths[i] > 0 {
				cell = fitCell(Clean(cell), widths[i], columns[i].KeepEnd)
				line.WriteString(cell + strings.Repeat(" ", widths[i]+columnGap-ansi.StringWidth(cell)))
			}
		}
		lines = append(lines, strings.TrimRight(line.String(), " "))
	}
	return lines
}

func passOnSpareRoom(columns []Column, rows [][]string) []Column {
	columns = slices.Clone(columns)
	for i := range len(columns) - 1 {
		empty := 0
		for _, row := range rows {
			if row[i] == "" {
				empty++
			}
		}
		if 2*empty > len(rows) {
			columns[i].Room -= columns[i].SpareRoom
			columns[i+1].Room += columns[i].SpareRoom
		}
	}
	return columns
}

// narrowColumns reduces widths until the table fits width. It first drops columns until the
// remaining ones fit at their Room, and then shortens those.
func narrowColumns(columns []Column, widths []int, width int) {
	total := func(capAtRoom bool) int {
		sum := -columnGap
		for i, w := range widths {
			if capAtRoom && columns[i].Room > 0 {
				w = min(w, columns[i].Room)
			}
			if w > 0 {
				sum += w + columnGap
			}
		}
		return sum
	}
	for order := 1; order <= len(columns) && total(true) > width; order++ {
		if i := slices.IndexFunc(columns, func(c Column) bool { return c.DropOrder == order }); i >= 0 {
			widths[i] = 0
		}
	}
	for excess := total(false) - width; excess > 0; excess-- {
		widest := -1 // the column that is widest relative to its Room
		for i, c := range columns {
			canShrink := c.Room > 0 && widths[i] > minColumnWidth
			if canShrink && (widest < 0 || widths[i]*columns[widest].Room > widths[widest]*c.Room) {
				widest = i
			}
		}
		if widest < 0 {
			return
		}
		widths[widest]--
	}
}

func fitCell(text string, width int, keepEnd bool) string {
	switch {
	case text == "":
		return "-"
	case keepEnd && ansi.StringWidth(text) > width:
		text = "…" + ansi.TruncateLeft(text, ansi.StringWidth(text)-width+1, "")
	}
	return ansi.Truncate(text, width, "…")
}

// Columns adds a list that fits the terminal.
func (t *Table) Columns(columns []Column, rows [][]string) {
	for _, line := range FitColumns(columns, rows, t.width) {
		t.Line("%s", line)
	}
}
