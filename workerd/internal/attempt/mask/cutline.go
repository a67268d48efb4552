package mask

import (
	"bytes"
	"slices"
)

// logMatcher finds values in a log. go test -json cuts a long line of output into several events, so
// logMatcher also finds the values that go on in the next line, if that is an output event of the same
// package and test. Such a match includes the text between the two outputs, so its mark joins the events.
type logMatcher struct {
	*matcher
	line []byte   // the unfinished line, up to maxEventBytes
	cut  *cutLine // nil unless the last event's output has ended without a newline
}

// newLogMatcher returns a matcher for a log that begins at an offset, or nil if there is nothing to find.
func newLogMatcher(values [][]byte, offset int64) *logMatcher {
	m := newMatcher(values, offset)
	if m == nil {
		return nil
	}
	return &logMatcher{matcher: m}
}

// appendMatches reads the next part of the log, and appends the matches that end in it.
func (m *logMatcher) appendMatches(found []span, text []byte) []span {
	for len(text) > 0 {
		length := 0
		if m.cut == nil && len(m.line) == 0 {
			length = skipUncutLines(text)
		}
		if length > 0 {
			found = m.matcher.appendMatches(found, text[:length])
		} else {
			length = measureLine(text)
			found = m.readLinePart(found, text[:length])
		}
		text = text[length:]
	}
	return found
}

// measureLine returns the length of a text's first line, with its newline.
func measureLine(text []byte) int {
	if at := bytes.IndexByte(text, '\n'); at >= 0 {
		return at + 1
	}
	return len(text)
}

// readLinePart reads the next part of a line that may be a cut event, or may continue one.
func (m *logMatcher) readLinePart(found []span, part []byte) []span {
	endsLine := part[len(part)-1] == '\n'
	known := len(m.line)
	lineOffset := m.offset - int64(known)
	m.line = append(m.line, part[:min(len(part), maxEventBytes-known)]...)
	var e outputEvent
	mayBeEvent := false
	if known < maxEventBytes {
		e, mayBeEvent = parseOutputEvent(m.line)
	}
	if m.cut != nil && known < e.start {
		m.beginOutput(e, lineOffset)
	}
	if m.cut != nil && known < e.end {
		found = m.cut.appendMatches(found, m.line[max(known, e.start):e.end])
	}
	if e.isClosed && known <= e.end {
		found = m.matcher.appendMatches(found, part[:e.end-known])
		part = part[e.end-known:]
		m.endOutput(e, lineOffset)
	}
	isTooLong := len(m.line) == maxEventBytes
	mayStillBeEvent := mayBeEvent && !isTooLong
	if !mayStillBeEvent || (endsLine && !e.isWellFormed()) {
		m.cut = nil
	}
	if endsLine {
		m.line = m.line[:0]
	}
	return m.matcher.appendMatches(found, part)
}

// beginOutput continues the cut line with an event's output, or gives the line up if the event is another test's.
func (m *logMatcher) beginOutput(e outputEvent, lineOffset int64) {
	if bytes.Equal(e.source, m.cut.source) {
		m.cut.continueAt(lineOffset + int64(e.start))
	} else {
		m.cut = nil
	}
}

// endOutput notes whether an event is cut. The matcher must have read exactly to the end of its output.
func (m *logMatcher) endOutput(e outputEvent, lineOffset int64) {
	if endsInNewline(e.line[e.start:e.end]) {
		m.cut = nil
		return
	}
	if m.cut == nil {
		m.cut = &cutLine{source: bytes.Clone(e.source), start: lineOffset}
	}
	if m.cut.joined == nil && m.matcher.findFirstOpen() < m.offset {
		m.cut.joined = m.clone()
		m.cut.pieces = append(m.cut.pieces[:0], piece{})
	}
}

// findFirstOpen returns the first offset at which an unfinished value may begin, or else the end.
func (m *logMatcher) findFirstOpen() int64 {
	first := m.matcher.findFirstOpen()
	if m.cut != nil && m.cut.joined != nil {
		first = min(first, m.cut.findLogOffset(m.cut.joined.findFirstOpen()))
	}
	return first
}

// appendCutOff appends the unfinished values at the end of the log that are long enough to mask.
func (m *logMatcher) appendCutOff(found []span) []span {
	if m.cut != nil && m.cut.joined != nil {
		found = m.cut.appendInLog(found, m.cut.joined.appendCutOff(nil))
	}
	return m.matcher.appendCutOff(found)
}

// forgetText makes the next byte the beginning of a log.
func (m *logMatcher) forgetText() {
	m.matcher.forgetText()
	m.line = nil
	m.cut = nil
}

// cutLine is a line of a test's output whose last event has not ended yet.
type cutLine struct {
	source []byte // see outputEvent
	start  int64  // the offset of its first event

	// joined reads the outputs without the text between them, for as long as a value may lie across a
	// cut. Otherwise it is nil.
	joined *matcher
	pieces []piece // the outputs that joined reads, from the one in which its unfinished match begins
}

// piece is the output of one event.
type piece struct {
	start   int64 // its offset for cutLine.joined
	skipped int64 // how much greater its offset in the log is
}

// continueAt notes the offset in the log at which the next event's output begins.
func (c *cutLine) continueAt(offset int64) {
	if c.joined == nil {
		return
	}
	c.pieces = c.pieces[c.findPiece(c.joined.findFirstOpen()):]
	next := piece{start: c.joined.offset, skipped: offset - c.joined.offset}
	c.pieces = append(c.pieces, next)
	if next.skipped-c.pieces[0].skipped > maxHidden {
		c.joined = nil
	}
}

// appendMatches reads the next part of an output, and appends the matches that may have begun in an earlier event.
func (c *cutLine) appendMatches(found []span, output []byte) []span {
	const step = 16 // most beginnings of a value turn out to be none within a few bytes
	for part := range slices.Chunk(output, step) {
		if c.joined == nil {
			break
		}
		found = c.appendInLog(found, c.joined.appendMatches(nil, part))
		if c.joined.findFirstOpen() >= c.pieces[len(c.pieces)-1].start {
			c.joined = nil
		}
	}
	return found
}

// appendInLog appends matches of joined, with their offsets in the log.
func (c *cutLine) appendInLog(found, matches []span) []span {
	for _, s := range matches {
		found = appendSpan(found, span{c.findLogOffset(s.start), c.findLogOffset(s.end-1) + 1})
	}
	return found
}

// findLogOffset returns the offset in the log of a byte that joined has read.
func (c *cutLine) findLogOffset(offset int64) int64 {
	return offset + c.pieces[c.findPiece(offset)].skipped
}

func (c *cutLine) findPiece(offset int64) int {
	i := len(c.pieces) - 1
	for i > 0 && c.pieces[i].start > offset {
		i--
	}
	return i
}
