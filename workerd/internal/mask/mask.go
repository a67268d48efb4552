// Package mask keeps the values of secrets out of a log.
//
// No value gets through, however writes split it, even if values overlap or one is a prefix of
// another. Each line of a value that has at least MinLine bytes is masked too, as are MinLine or more
// bytes of a value that is cut off by the end of the text. Text that may be the beginning of a value
// is held back until more is written or Flush is called.
//
// A value that begins with a byte order mark is also masked as plain UTF-8 without the mark.
// Each value is also masked as go test -json escapes it, because the summary of a failure decodes that.
// A value that a program encodes in another way, reverses or takes apart is not recognised.
package mask

import (
	"bytes"
	"encoding/json"
	"io"
	"slices"

	"github.com/weirbuild/weir/internal/textfile"
)

// Mark replaces a masked value.
const Mark = "***"

// MinLine is the minimum length for a single line of a value to be masked. Masking shorter lines, such
// as a brace, would spoil the log and protect nothing.
const MinLine = 4

// Writer masks what goes through it. It is not safe for use by several goroutines.
type Writer struct {
	to          io.Writer
	values      [][]byte
	byFirstByte [256][][]byte // values by their first byte
	held        []byte        // text that is held back because it may be the beginning of a value
	covered     int           // bytes at the start of held that belong to a value whose Mark is already written
}

// New returns a writer that masks the values in its text and passes the text on to to.
func New(to io.Writer, values ...[]byte) *Writer {
	w := &Writer{to: to}
	for _, v := range values {
		w.addWithLines(v)
		// Programs that read a file as text drop its byte order mark, and decode UTF-16.
		w.addWithLines([]byte(textfile.String(v)))
	}
	for _, v := range slices.Clone(w.values) {
		quoted, _ := json.Marshal(string(v)) // it cannot fail for a string
		w.addValue(quoted[1 : len(quoted)-1])
	}
	return w
}

func (w *Writer) addWithLines(v []byte) {
	// A file's final newline is seldom part of what is printed.
	whole := bytes.TrimRight(v, "\r\n")
	w.addValue(whole)
	w.addValue(bytes.ReplaceAll(whole, []byte("\n"), []byte("\r\n"))) // the value as a terminal shows it, with CRLF
	for line := range bytes.Lines(v) {
		line = bytes.TrimSpace(line)
		if len(line) >= MinLine {
			w.addValue(line)
		}
	}
}

func (w *Writer) addValue(v []byte) {
	if len(v) == 0 || slices.ContainsFunc(w.values, func(o []byte) bool { return bytes.Equal(o, v) }) {
		return
	}
	v = bytes.Clone(v)
	w.values = append(w.values, v)
	w.byFirstByte[v[0]] = append(w.byFirstByte[v[0]], v)
}

// Write masks p and passes it on, except for a suffix that may begin a value.
func (w *Writer) Write(p []byte) (int, error) {
	if len(w.values) == 0 {
		return w.to.Write(p)
	}
	w.held = append(w.held, p...)
	if err := w.writeSafeText(false); err != nil {
		return 0, err
	}
	return len(p), nil
}

// Holds reports whether text is held back because it may begin a value.
func (w *Writer) Holds() bool { return len(w.held) > 0 }

// Flush passes on the text that was held back.
func (w *Writer) Flush() error { return w.writeSafeText(true) }

// String masks the values in a complete text.
func String(text string, values ...[]byte) string {
	var b bytes.Buffer
	w := New(&b, values...)
	w.held = []byte(text)
	_ = w.Flush() // writes to a buffer cannot fail
	return b.String()
}

// writeSafeText writes all text that cannot belong to an unfinished value. Overlapping values become one
// mark.
func (w *Writer) writeSafeText(all bool) error {
	safe := make([]byte, 0, len(w.held))
	at := 0
	for ; at < len(w.held); at++ {
		found, open := w.valueAt(w.held[at:])
		if open && !all {
			break
		}
		if open && len(w.held)-at >= MinLine {
			found = len(w.held) - at // the text has ended within a value
		}
		if found > w.covered {
			if w.covered == 0 {
				safe = append(safe, Mark...)
			}
			w.covered = found
		}
		if w.covered == 0 {
			safe = append(safe, w.held[at])
			continue
		}
		w.covered--
	}
	w.held = append(w.held[:0], w.held[at:]...)
	if len(safe) == 0 {
		return nil
	}
	_, err := w.to.Write(safe)
	return err
}

// valueAt returns the length of the longest value that text begins with, and
// whether a longer one may begin here.
func (w *Writer) valueAt(text []byte) (found int, open bool) {
	for _, v := range w.byFirstByte[text[0]] {
		switch {
		case bytes.HasPrefix(text, v):
			found = max(found, len(v))
		case len(v) > len(text) && bytes.HasPrefix(v, text):
			open = true
		}
	}
	return found, open
}
