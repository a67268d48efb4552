// Package shellquote quotes words and commands for a POSIX shell.
package shellquote

import "strings"

// Word returns text in quotes, as one word.
func Word(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }

// Join quotes the arguments that need it, and joins them with spaces.
func Join(argv []string) string {
	words := make([]string, len(argv))
	for i, a := range argv {
		words[i] = a
		if a == "" || strings.ContainsFunc(a, needsQuoting) {
			words[i] = Word(a)
		}
	}
	return strings.Join(words, " ")
}

// needsQuoting reports whether a character needs quotes in a shell.
func needsQuoting(r rune) bool {
	isLetter := (r >= 'a' && r <= 'z') || (r >= 'A' && r <= 'Z')
	isDigit := r >= '0' && r <= '9'
	return !isLetter && !isDigit && !strings.ContainsRune("_-+=:,./@%^", r)
}
