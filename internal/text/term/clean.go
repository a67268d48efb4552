package term

import (
	"strings"
	"unicode"

	"github.com/charmbracelet/x/ansi"
)

// Ellipsis ends a text that Clip has shortened.
const Ellipsis = "…"

// Clip cleans text, and shortens it to n columns of a terminal.
func Clip(text string, n int) string { return ansi.Truncate(Clean(text), n, Ellipsis) }

// Clean replaces control characters, which could move a terminal's cursor, and characters that
// reorder text.
func Clean(text string) string {
	return strings.Map(func(r rune) rune {
		if isControl(r) {
			return ' '
		}
		return r
	}, KeepOrder(text))
}

// KeepOrder replaces the characters that could disguise text by reordering it.
func KeepOrder(text string) string {
	if !strings.ContainsFunc(text, reordersText) {
		return text
	}
	return strings.Map(func(r rune) rune {
		if reordersText(r) {
			return unicode.ReplacementChar
		}
		return r
	}, text)
}

// isControl reports whether r is a C0 or C1 control character, or DEL.
func isControl(r rune) bool {
	return r < ' ' || (r >= 0x7f && r < 0xa0)
}
