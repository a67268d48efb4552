package term

import (
	"bytes"
	"slices"
)

// A line is a part of the log that ends with a newline; lines are numbered from 1. A row is a place on the
// screen. Normally each line gets a new row. But a progress display moves the cursor up, and writes over
// earlier rows. So one line can write on several rows: a piece is its text between two such moves.
//
// When text lands on an earlier row, there are two ways to show that. The old line is hidden and the new line
// takes its row, or the old line keeps the row and shows the new text as its replacement.

const (
	screenRows     = 200      // how far the cursor can move up
	maxPiece       = 16 << 10 // bytes buffered of a line that has not ended yet
	maxReplacement = 2 << 20  // total bytes of replacement text; beyond this, lines keep their original text
)

// Screen follows the cursor through a log, to tell which lines a terminal would no longer show. Lines keep
// their numbers: one that was overwritten is hidden, or shown with other text. Text that is written on an
// earlier row replaces all of that row. The zero value is ready.
type Screen struct {
	rows   []int  // for each of the last rows, the number of the line that it shows
	above  int    // how far the cursor is above the next new row; 0 if it is on that row
	number int    // number of complete lines so far
	piece  []byte // the current line's text since its last vertical move
	parsed int    // bytes of piece already checked for vertical cursor moves
	placed bool   // the current line has a row
	split  bool   // the current line has written text on another row

	hidden       []uint64       // bit set, indexed by line number
	replacements map[int][]byte // by line number: the text to show instead of the line's own
	replaced     int            // total bytes in replacements, plus 64 for each entry
	redraws      []redraw       // in ascending order of both size and line
	written      int64          // size of the log so far
}

// redraw records that a line was overwritten when the log had reached a given size.
type redraw struct {
	size int64
	line int
}

// Add processes the next line of the log, or the next part of a line. part must not be empty.
func (s *Screen) Add(part []byte) {
	s.written += int64(len(part))
	ended := part[len(part)-1] == '\n'
	isWholeLine := ended && len(s.piece) == 0
	isOnNewRow := s.above == 0 && !s.placed && !s.split
	if isWholeLine && isOnNewRow && !mayMoveVertically(part) {
		s.number++
		s.appendRow(s.number)
		return
	}
	s.piece = append(s.piece, part...)
	s.applyMoves()
	if ended {
		s.endLine()
	} else if len(s.piece) > maxPiece { // probably a progress bar; keep only its end
		s.piece = slices.Delete(s.piece, 0, len(s.piece)-maxPiece/2)
		s.parsed = 0
	}
}

// mayMoveVertically reports whether a line has an escape sequence other than a colour or an erase
// within the line.
func mayMoveVertically(line []byte) bool {
	for {
		_, rest, found := bytes.Cut(line, []byte{escape})
		line = bytes.TrimLeft(rest, "[0123456789;")
		isColorOrErase := len(line) > 0 && (line[0] == 'm' || line[0] == 'K')
		if !found || !isColorOrErase {
			return found
		}
	}
}

// applyMoves writes the text before each vertical move to its row, and leaves the rest in piece.
func (s *Screen) applyMoves() {
	from := 0
	end := CompleteLen(s.piece)
	for s.parsed < end {
		i := bytes.IndexByte(s.piece[s.parsed:end], escape)
		if i < 0 {
			s.parsed = end
			break
		}
		var seq sequence
		at := s.parsed + i
		s.parsed = at + seq.parseFrom(s.piece[at:end])
		n := min(max(seq.numericParam(), 1), screenRows)
		switch seq.final {
		case 'A', 'F': // cursor up
			s.drawPiece(s.piece[from:at])
			s.above = min(s.above+n, len(s.rows))
		case 'B', 'E': // cursor down
			s.drawPiece(s.piece[from:at])
			s.above = max(s.above-n, 0)
		case 'J': // erase in display
			if seq.numericParam() == 0 && s.above > 0 { // clearing the whole screen must not hide the log
				s.eraseBelow(len(Text(s.piece[from:at])) > 0)
			}
			continue
		default:
			continue
		}
		from = s.parsed
	}
	s.piece = slices.Delete(s.piece, 0, from)
	s.parsed -= from
}

// eraseBelow removes the rows below the cursor, and also the cursor's row unless keepOwn is set.
func (s *Screen) eraseBelow(keepOwn bool) {
	first := len(s.rows) - s.above
	s.above = 0
	if keepOwn {
		first++
		s.above = 1
	}
	for _, line := range s.rows[first:] {
		if line > s.number {
			s.placed = false
		} else {
			s.setHidden(line, true)
		}
	}
	s.rows = s.rows[:first]
}

func erasesLine(piece []byte) bool {
	return bytes.Contains(piece, []byte("\x1b[2K")) || bytes.Contains(piece, []byte("\x1b[K")) || bytes.Contains(piece, []byte("\x1b[0K"))
}

// drawPiece puts text on the cursor's row, before the cursor leaves it.
func (s *Screen) drawPiece(piece []byte) {
	hasText := len(Text(piece)) > 0
	if hasText && s.above == 0 && !s.placed {
		s.appendRow(s.number + 1)
		s.placed = true
		s.above = 1
	}
	s.split = s.split || hasText
	if s.above == 0 {
		return
	}
	if line := s.rows[len(s.rows)-s.above]; hasText {
		s.replaceLine(line, piece)
	} else if erasesLine(piece) {
		s.setHidden(line, true)
	}
}

// endLine assigns the line that has just ended to the cursor's row, and moves the cursor down.
func (s *Screen) endLine() {
	line := s.number + 1
	switch {
	case s.placed: // the line got a row before the cursor moved
		s.drawPiece(s.piece)
	case s.above == 0: // the usual case: a new row
		s.appendRow(line)
	case (len(Text(s.piece)) > 0 || erasesLine(s.piece)) && s.canTakeRow():
		// The line takes over an earlier row.
		row := &s.rows[len(s.rows)-s.above]
		s.setHidden(*row, true)
		*row = line
	default:
		// The row keeps its old line, with this text if there is any. This line is hidden.
		s.drawPiece(s.piece)
		s.split = false
		s.setHidden(line, true)
	}
	if s.split && !s.placed {
		s.replaceLine(line, s.piece)
	}
	s.number = line
	s.above = max(s.above-1, 0)
	s.piece = s.piece[:0]
	s.parsed = 0
	s.placed = false
	s.split = false
}

// canTakeRow reports whether the current line may replace the line on the cursor's row while
// keeping its own, higher number. Lines are shown in numerical order, so that reorders the rows if
// a row below is visible. In that case it is allowed only when the budget for replacement text is
// used up.
func (s *Screen) canTakeRow() bool {
	isVisible := func(line int) bool { return !s.isHidden(line) }
	return !slices.ContainsFunc(s.rows[len(s.rows)-s.above+1:], isVisible) || s.replaced+len(s.piece) > maxReplacement
}

func (s *Screen) isHidden(line int) bool {
	return line/64 < len(s.hidden) && s.hidden[line/64]&(1<<(line%64)) != 0
}

func (s *Screen) appendRow(line int) {
	if len(s.rows) == 2*screenRows {
		s.rows = slices.Delete(s.rows, 0, screenRows)
	}
	s.rows = append(s.rows, line)
}

// setHidden hides or shows a line, drops its replacement, and records the change for FirstRedrawn.
func (s *Screen) setHidden(line int, hidden bool) {
	for len(s.hidden) <= line/64 {
		s.hidden = append(s.hidden, 0)
	}
	s.hidden[line/64] &^= 1 << (line % 64)
	if hidden {
		s.hidden[line/64] |= 1 << (line % 64)
	}
	if old, ok := s.replacements[line]; ok {
		s.replaced -= len(old) + 64
		delete(s.replacements, line)
	}
	s.redraws = slices.DeleteFunc(s.redraws, func(r redraw) bool { return r.line >= line })
	if len(s.redraws) == 16 { // bound the list by merging the two oldest entries
		s.redraws[1].line = s.redraws[0].line
		s.redraws = slices.Delete(s.redraws, 0, 1)
	}
	s.redraws = append(s.redraws, redraw{s.written, line})
}

func (s *Screen) replaceLine(line int, text []byte) {
	s.setHidden(line, false)
	if s.replaced+len(text) > maxReplacement {
		return
	}
	if s.replacements == nil {
		s.replacements = map[int][]byte{}
	}
	s.replacements[line] = slices.Clone(text)
	s.replaced += len(text) + 64
}

// Shown returns what a line shows now: its original text, the text that replaced it, or nothing if
// it is hidden.
func (s *Screen) Shown(line int, text []byte) (_ []byte, hidden bool) {
	if s.isHidden(line) {
		return nil, true
	}
	if other, ok := s.replacements[line]; ok {
		return other, false
	}
	return text, false
}

// FirstRedrawn returns a line number such that no earlier line has changed since the log had the
// given size. ok is false if no line has changed since then.
func (s *Screen) FirstRedrawn(size int64) (line int, ok bool) {
	if i := slices.IndexFunc(s.redraws, func(r redraw) bool { return r.size > size }); i >= 0 {
		return s.redraws[i].line, true
	}
	return 0, false
}
