package term

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// MaxColumns is how much of a line is shown.
const MaxColumns = 4096

const tabWidth = 8

// Span is text in one style.
type Span struct {
	Style Style
	Text  string
	Link  string // the URL that the text is a part of; see WithLinks
}

// cell is one column of a line.
type cell struct {
	char  rune
	style Style
}

// Line renders one line, starting in the given style. cut reports whether the line was truncated at
// MaxColumns.
func Line(text []byte, style Style) (spans []Span, cut bool) {
	text = trimEnd(text)
	if isPlainASCII(text) {
		if len(text) == 0 {
			return nil, false
		}
		return []Span{{Style: style, Text: string(text)}}, false
	}
	w := writer{style: style}
	w.write(text)
	return w.toSpans(), w.cut
}

func trimEnd(text []byte) []byte {
	for len(text) > 0 && (text[len(text)-1] == '\n' || text[len(text)-1] == '\r') {
		text = text[:len(text)-1]
	}
	return text
}

// isPlainASCII reports whether text is printable ASCII that fits in a line, and so needs no rendering.
func isPlainASCII(text []byte) bool {
	if len(text) > MaxColumns {
		return false
	}
	for _, b := range text {
		if b < ' ' || b >= 0x7f {
			return false
		}
	}
	return true
}

// writer emulates a terminal with a single line.
type writer struct {
	cells  []cell
	cursor int
	style  Style
	cut    bool
}

func (w *writer) write(text []byte) {
	for len(text) > 0 {
		if text[0] == escape {
			var s sequence
			n := s.parseFrom(text)
			w.applySequence(s)
			text = text[n:]
			continue
		}
		r, size := utf8.DecodeRune(text)
		w.putRune(r)
		text = text[size:]
	}
}

func (w *writer) putRune(r rune) {
	switch {
	case r == '\r':
		w.cursor = 0
	case r == '\b':
		w.cursor = max(w.cursor-1, 0)
	case r == '\t':
		for next := min((w.cursor/tabWidth+1)*tabWidth, MaxColumns); w.cursor < next; {
			if w.cursor < len(w.cells) {
				w.cursor++
				continue
			}
			w.setCell(' ')
		}
	case isControl(r):
	case reordersText(r):
		w.setCell(unicode.ReplacementChar)
	default:
		w.setCell(r)
	}
}

// reordersText reports whether r changes the display order of other characters, which can disguise text. Line
// and paragraph separators count too, because a line must stay one line.
func reordersText(r rune) bool {
	switch r {
	case 0x202a, 0x202b, 0x202c, 0x202d, 0x202e: // embeddings and overrides
	case 0x2066, 0x2067, 0x2068, 0x2069: // isolates
	case 0x200e, 0x200f, 0x061c: // direction marks
	case 0x2028, 0x2029: // line and paragraph separators
	default:
		return false
	}
	return true
}

func (w *writer) setCell(r rune) {
	if w.cursor >= MaxColumns {
		w.cut = true
		return
	}
	for len(w.cells) <= w.cursor {
		w.cells = append(w.cells, cell{char: ' '})
	}
	w.cells[w.cursor] = cell{r, w.style}
	w.cursor++
}

// applySequence applies the escape sequences that act within one line, and ignores the rest.
func (w *writer) applySequence(s sequence) {
	n := max(s.numericParam(), 1)
	switch s.final {
	case 'm':
		w.style.applySGR(s.params)
	case 'C':
		w.cursor = min(w.cursor+n, MaxColumns)
	case 'D':
		w.cursor = max(w.cursor-n, 0)
	case 'G':
		w.cursor = min(n-1, MaxColumns)
	case 'K':
		w.eraseLine(s.numericParam())
	}
}

func (w *writer) eraseLine(how int) {
	switch how {
	case 0:
		w.cells = w.cells[:min(w.cursor, len(w.cells))]
	case 1:
		for i := range min(w.cursor+1, len(w.cells)) {
			w.cells[i] = cell{char: ' '}
		}
	case 2:
		w.cells = w.cells[:0]
	}
}

func (w *writer) toSpans() (all []Span) {
	var text strings.Builder
	for i, c := range w.cells {
		if i > 0 && c.style != w.cells[i-1].style {
			all = append(all, Span{Style: w.cells[i-1].style, Text: text.String()})
			text.Reset()
		}
		text.WriteRune(c.char)
	}
	if text.Len() > 0 {
		all = append(all, Span{Style: w.cells[len(w.cells)-1].style, Text: text.String()})
	}
	return all
}

// Text returns the visible text of a line, without styles.
func Text(line []byte) []byte {
	line = trimEnd(line)
	if isPlainASCII(line) {
		return slices.Clone(line)
	}
	var w writer
	w.write(line)
	text := make([]byte, 0, len(w.cells))
	for _, c := range w.cells {
		text = utf8.AppendRune(text, c.char)
	}
	return text
}
