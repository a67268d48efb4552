// Package textfile reads text files as editors and shells save them. Text that begins with a byte
// order mark, in UTF-8 or UTF-16, becomes UTF-8 without one; all other text is unchanged.
package textfile

import (
	"io"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// NewReader returns the text of r.
func NewReader(r io.Reader) io.Reader {
	return transform.NewReader(r, unicode.BOMOverride(transform.Nop))
}

// String returns the text of a file's bytes.
func String(data []byte) string {
	text, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), data) // the decoders replace what is invalid, and never fail
	return string(text)
}
