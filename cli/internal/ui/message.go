package ui

import (
	"strings"
	"unicode/utf8"
)

// WrapMessage wraps the lines of a message that are longer than width, and indents the continuation
// lines. It never splits a word or a command in backquotes, so that the user can still copy them.
func WrapMessage(message string, width int) string {
	var lines []string
	for line := range strings.SplitSeq(message, "\n") {
		lines = append(lines, wrapLine(line, width)...)
	}
	return strings.Join(lines, "\n")
}

func wrapLine(text string, width int) (lines []string) {
	words := splitOutsideBackquotes(text)
	if utf8.RuneCountInString(text) <= width || len(words) == 0 {
		return []string{text}
	}
	indent := text[:len(text)-len(strings.TrimLeft(text, " "))]
	line := indent + words[0]
	for _, word := range words[1:] {
		if utf8.RuneCountInString(line+" "+word) <= width {
			line += " " + word
			continue
		}
		lines = append(lines, line)
		line = indent + "  " + word
	}
	return append(lines, line)
}

// splitOutsideBackquotes splits text at spaces. A backquote without a partner is an ordinary character.
func splitOutsideBackquotes(text string) (words []string) {
	word := ""
	isQuoted := false
	for i, r := range text {
		if r == '`' {
			isQuoted = !isQuoted && strings.Contains(text[i+1:], "`")
		}
		switch {
		case r != ' ' || isQuoted:
			word += string(r)
		case word != "":
			words = append(words, word)
			word = ""
		}
	}
	if word != "" {
		words = append(words, word)
	}
	return words
}
