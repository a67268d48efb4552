package term

import (
	"strings"
	"unicode"
)

// Ellipsis ends a text that Clip has shortened.
const Ellipsis = "…"

// Clip shortens text to n characters and cleans it.
func Clip(text string, n int) string {
	text = Clean(text)
	if r := []rune(text); len(r) > n {
		return string(r[:n-1]) + Ellipsis
	}
	return text
}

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
