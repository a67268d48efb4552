package term

import (
	"bytes"
	"slices"
)

const (
	screenRows     = 200      // how far the cursor can move up
	maxPiece       = 16 << 10 // bytes of a line that are kept until it ends
	maxReplacement = 2 << 20  // bytes of replaced lines; after that, lines stay as they are
)

// Screen follows the cursor through a log, to tell which lines a terminal would no longer show. Lines keep
// their numbers: one that was overwritten is hidden, or shown with other text. Text that is written on an
// earlier row replaces all of that row. The zero value is ready.
type Screen struct {
	rows   []int // the numbers of the lines that the last rows show
	above  int   // rows between the cursor and the new row below them
	number int   // of the complete lines
	piece  []byte
	parsed int  // bytes of piece without a vertical move
	placed bool // the current line has a row
	split  bool // the current line has written text on another row

	hidden       []uint64 // a bit for each line
	replacements map[int][]byte
	replaced     int      // bytes
	redraws      []redraw // both fields rise
	written      int64
}

// redraw says that a line changed when the log had grown to a size.
type redraw struct {
	size int64
	line int
}

// Add takes a line, or the next part of one.
func (s *Screen) Add(part []byte) {
	s.written += int64(len(part))
	ended := part[len(part)-1] == '\n'
	if ended && s.above == 0 && len(s.piece) == 0 && !s.placed && !s.split && !mayMoveVertically(part) {
		s.number++
		s.appendRow(s.number)
		return
	}
	s.piece = append(s.piece, part...)
	s.applyMoves()
	if ended {
		s.endLine()
	} else if len(s.piece) > maxPiece { // a progress bar
		s.piece, s.parsed = slices.Delete(s.piece, 0, len(s.piece)-maxPiece/2), 0
	}
}

// mayMoveVertically reports whether a line has an escape sequence that is not a colour.
func mayMoveVertically(line []byte) bool {
	for {
		_, rest, found := bytes.Cut(line, []byte{escape})
		line = bytes.TrimLeft(rest, "[0123456789;")
		if !found || len(line) == 0 || (line[0] != 'm' && line[0] != 'K') {
			return found
		}
	}
}

// applyMoves writes the text before each vertical move to its row, and leaves the rest in piece.
func (s *Screen) applyMoves() {
	from, end := 0, CompleteLen(s.piece)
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
		case 'A', 'F':
			s.drawPiece(s.piece[from:at])
			s.above = min(s.above+n, len(s.rows))
		case 'B', 'E':
			s.drawPiece(s.piece[from:at])
			s.above = max(s.above-n, 0)
		case 'J':
			if seq.numericParam() == 0 && s.above > 0 { // clearing the whole screen must not hide the log
				s.eraseBelow(len(Text(s.piece[from:at])) > 0)
			}
			continue
		default:
			continue
		}
		from = s.parsed
	}
	s.piece, s.parsed = slices.Delete(s.piece, 0, from), s.parsed-from
}

// eraseBelow removes the rows below the cursor, and its own unless that is to be kept.
func (s *Screen) eraseBelow(keepOwn bool) {
	first := len(s.rows) - s.above
	s.above = 0
	if keepOwn {
		first, s.above = first+1, 1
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
		s.placed, s.above = true, 1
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

// endLine gives the line that has ended the cursor's row, and moves the cursor down.
func (s *Screen) endLine() {
	line := s.number + 1
	switch {
	case s.placed:
		s.drawPiece(s.piece)
	case s.above == 0:
		s.appendRow(line)
	case (len(Text(s.piece)) > 0 || erasesLine(s.piece)) && s.canTakeRow():
		row := &s.rows[len(s.rows)-s.above]
		s.setHidden(*row, true)
		*row = line
	default:
		s.drawPiece(s.piece)
		s.split = false
		s.setHidden(line, true)
	}
	if s.split && !s.placed {
		s.replaceLine(line, s.piece)
	}
	s.number, s.above = line, max(s.above-1, 0)
	s.piece, s.parsed, s.placed, s.split = s.piece[:0], 0, false, false
}

// canTakeRow reports whether the current line can stand for the cursor's row under its own number. That
// would change the order of the rows if one below is visible, and is then only the last resort.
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
	if len(s.redraws) == 16 { // the first one stands for both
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

// Shown returns what is left of a line with the given text.
func (s *Screen) Shown(line int, text []byte) (_ []byte, hidden bool) {
	if s.isHidden(line) {
		return nil, true
	}
	if other, ok := s.replacements[line]; ok {
		return other, false
	}
	return text, false
}

// FirstRedrawn returns a line before which nothing has changed since the log had the given size. ok is
// false if no line has.
func (s *Screen) FirstRedrawn(size int64) (line int, ok bool) {
	if i := slices.IndexFunc(s.redraws, func(r redraw) bool { return r.size > size }); i >= 0 {
		return s.redraws[i].line, true
	}
	return 0, false
}
