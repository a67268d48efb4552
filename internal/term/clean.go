package term

import "strings"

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

// Clean replaces control characters, which could move a terminal's cursor.
func Clean(text string) string {
	return strings.Map(func(r rune) rune {
		if r < ' ' || r == 0x7f || (r >= 0x80 && r < 0xa0) {
			return ' '
		}
		return r
	}, text)
}
