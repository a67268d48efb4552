// Package mask keeps the values of secrets out of a log.
//
// No value gets through, however writes split it, even if values overlap or one is a prefix of
// another. Each line of a value that has at least MinLine bytes is masked too, as are MinLine or more
// bytes of a value that is cut off by the end of the text. Text that may be the beginning of a value
// is held back until more is written or Flush is called.
//
// The summary of a failure removes escape sequences, so values are matched both with and without
// them. Sequences within a match are masked with it, and all others are kept.
//
// A value is also found across the cuts that go test -json makes in long lines; see logMatcher.
//
// forms.go lists the encodings in which a value is recognised. A value that a program encodes in
// another way, reverses or takes apart is not.
package mask

import (
	"bytes"
	"cmp"
	"io"
	"slices"
)

// Mark replaces a masked value.
const Mark = "***"

// MinLine is the minimum length for a single line of a value to be masked. Masking shorter lines, such
// as a brace, would spoil the log and protect nothing.
const MinLine = 4

// maxHeldLine is how much of an unfinished line is held back for foreign values. No secret is longer.
const maxHeldLine = 64 << 10

// Writer masks what goes through it. It is not safe for use by several goroutines.
type Writer struct {
	to           io.Writer
	own, foreign *logMatcher // nil: no such values

	held      []byte // text that is not written yet
	start     int64  // the offset of held in the whole text
	lineStart int64  // the offset of the unfinished line; maintained only for foreign values
	found     []span // matches whose Mark is not written yet
	covered   int64  // the end of the last match whose Mark is written
}

// span is a range of offsets in the whole text.
type span struct{ start, end int64 }

// New returns a writer that masks the values in its text and passes the text on to to.
func New(to io.Writer, values ...[]byte) *Writer {
	return &Writer{to: to, own: newLogMatcher(values, 0)}
}

// SetForeign sets further values to mask, which the author of the text must not be able to guess.
// So a beginning that is cut off is not masked, and each unfinished line is held back, whether or not it
// ends like the beginning of a value.
func (w *Writer) SetForeign(values ...[]byte) {
	w.foreign = newLogMatcher(values, w.start)
	w.scanForeign(w.held, w.start)
}

// Write masks p and passes it on, except for a suffix that may begin a value.
func (w *Writer) Write(p []byte) (int, error) {
	if w.own == nil && w.foreign == nil && len(w.held) == 0 {
		return w.to.Write(p)
	}
	w.scanText(p)
	safe := w.findFirstOpen()
	if w.foreign != nil {
		safe = min(safe, max(w.findLineStart(), w.start, w.end()-maxHeldLine))
	}
	if err := w.writeUpTo(safe); err != nil {
		return 0, err
	}
	return len(p), nil
}

// Holds reports whether text is held back because it may begin a value.
func (w *Writer) Holds() bool { return w.findFirstOpen() < w.end() }

// Flush passes on the text that was held back.
func (w *Writer) Flush() error {
	if w.own != nil {
		w.found = w.own.appendCutOff(w.found)
		w.own.forgetText()
	}
	if w.foreign != nil {
		w.foreign.forgetText()
	}
	return w.writeUpTo(w.end())
}

// String masks the values in a complete text.
func String(text string, values ...[]byte) string {
	var b bytes.Buffer
	w := New(&b, values...)
	w.scanText([]byte(text))
	_ = w.Flush() // writes to a buffer cannot fail
	return b.String()
}

// Error returns an error that wraps err, and whose text has the values masked.
func Error(err error, values ...[]byte) error {
	return &maskedError{String(err.Error(), values...), err}
}

type maskedError struct {
	text string
	err  error
}

func (e *maskedError) Error() string { return e.text }
func (e *maskedError) Unwrap() error { return e.err }

// Searcher returns a function that reports whether a text has something to mask. The beginning of a
// value counts only at the end of a text that is cut off.
func Searcher(values ...[]byte) func(text string, isCutOff bool) bool {
	m := newMatcher(values, 0)
	return func(text string, isCutOff bool) bool {
		if m == nil {
			return false
		}
		defer m.forgetText()
		found := m.appendMatches(nil, []byte(text))
		if isCutOff {
			found = m.appendCutOff(found)
		}
		return len(found) > 0
	}
}

func (w *Writer) end() int64 { return w.start + int64(len(w.held)) }

func (w *Writer) scanText(text []byte) {
	if w.own != nil {
		w.found = w.own.appendMatches(w.found, text)
	}
	w.scanForeign(text, w.end())
	w.held = append(w.held, text...)
}

func (w *Writer) scanForeign(text []byte, offset int64) {
	if w.foreign == nil {
		return
	}
	w.found = w.foreign.appendMatches(w.found, text)
	if i := bytes.LastIndexAny(text, "\r\n"); i >= 0 {
		w.lineStart = offset + int64(i) + 1
	}
}

// findLineStart returns the offset of the unfinished line. For foreign values, the events into which
// go test -json has cut a line count as one line.
func (w *Writer) findLineStart() int64 {
	if cut := w.foreign.cut; cut != nil {
		return min(cut.start, w.lineStart)
	}
	return w.lineStart
}

// findFirstOpen returns the first offset at which an unfinished value may begin, or else the end.
func (w *Writer) findFirstOpen() int64 {
	first := w.end()
	for _, m := range [...]*logMatcher{w.own, w.foreign} {
		if m != nil {
			first = min(first, m.findFirstOpen())
		}
	}
	return max(first, w.start)
}

// writeUpTo writes the text before an offset. Overlapping matches become one mark.
func (w *Writer) writeUpTo(safe int64) error {
	if safe == w.start {
		return nil
	}
	slices.SortFunc(w.found, func(a, b span) int { return cmp.Compare(a.start, b.start) })
	out := make([]byte, 0, safe-w.start)
	copyUpTo := func(end int64) {
		if from := max(w.start, w.covered); from < end {
			out = append(out, w.held[from-w.start:end-w.start]...)
		}
	}
	done := 0
	for ; done < len(w.found) && w.found[done].start < safe; done++ {
		match := w.found[done]
		if match.start >= w.covered {
			copyUpTo(match.start)
			out = append(out, Mark...)
		}
		w.covered = max(w.covered, match.end)
	}
	copyUpTo(safe)
	w.found = slices.Delete(w.found, 0, done)
	w.held = append(w.held[:0], w.held[safe-w.start:]...)
	w.start = safe
	if len(out) == 0 {
		return nil
	}
	_, err := w.to.Write(out)
	return err
}
