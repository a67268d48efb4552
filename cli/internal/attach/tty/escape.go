package tty

import (
	"io"
)

// WithEscape returns a reader that forwards keys and handles ssh's escape sequences. At the
// beginning of a line, "~." calls leave and ends the input, and "~~" sends one "~".
func WithEscape(keys io.Reader, leave func()) io.Reader {
	return &escapeReader{keys: keys, leave: leave, atLineStart: true}
}

type escapeReader struct {
	keys        io.Reader
	leave       func()
	atLineStart bool
	hasTilde    bool   // the last key was a ~ at the beginning of a line
	passed      []byte // filtered keys that Read has not returned yet
	err         error
}

func (r *escapeReader) Read(p []byte) (int, error) {
	for len(r.passed) == 0 && r.err == nil && len(p) > 0 {
		var n int
		n, r.err = r.keys.Read(p)
		r.filterKeys(p[:n])
	}
	if len(r.passed) == 0 {
		return 0, r.err
	}
	n := copy(p, r.passed)
	r.passed = r.passed[n:]
	return n, nil
}

func (r *escapeReader) filterKeys(keys []byte) {
	for _, key := range keys {
		hadTilde := r.hasTilde
		r.hasTilde = r.atLineStart && key == '~'
		r.atLineStart = key == '\r' || key == '\n'
		switch {
		case hadTilde && key == '.':
			r.err = io.EOF
			r.leave()
			return
		case hadTilde && key != '~':
			r.passed = append(r.passed, '~', key)
		case !r.hasTilde:
			r.passed = append(r.passed, key)
		}
	}
}
