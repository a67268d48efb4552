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
		if r < ' ' || r == 0x7f || (r >= 0x80 && r < 0xa0) {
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
