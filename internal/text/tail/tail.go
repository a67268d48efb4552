// Package tail keeps the end of a program's output, which explains why the program has failed.
package tail

import (
	"bytes"
	"slices"
	"strings"
)

// Writer keeps the last bytes that were written to it. It is not safe for concurrent use.
type Writer struct {
	// Limit is how many bytes it keeps. Write panics without a limit, since it would keep nothing.
	Limit int
	// WholeLines also drops the rest of a line whose beginning is over the limit, unless that is the last line.
	WholeLines bool

	kept []byte
}

// Write implements io.Writer. It never fails.
func (w *Writer) Write(p []byte) (int, error) {
	if w.Limit <= 0 {
		panic("tail: the writer has no limit")
	}
	w.kept = append(w.kept, p...)
	extra := len(w.kept) - w.Limit
	if extra <= 0 {
		return len(p), nil
	}
	if w.WholeLines {
		rest := bytes.IndexByte(w.kept[extra-1:len(w.kept)-1], '\n')
		extra += max(rest, 0)
	}
	w.kept = slices.Delete(w.kept, 0, extra)
	return len(p), nil
}

// String returns the bytes that are kept.
func (w *Writer) String() string { return string(w.kept) }

// LastLine returns the last line that has more than white space.
func (w *Writer) LastLine() string {
	text := strings.TrimSpace(w.String())
	return text[strings.LastIndexByte(text, '\n')+1:]
}
