// Package stablefmt formats text that other releases must be able to make again, such as the name of a
// cache or the input of a stored hash.
//
// Package fmt does not suit that. Its verb %q escapes the characters that Go's Unicode tables lack, so
// its output changes when a newer Go has newer tables.
package stablefmt

import (
	"fmt"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/rangetable"
)

// known has the characters that %q may leave unescaped. Stored names and hashes depend on this version.
var known = rangetable.Assigned("15.0.0")

// Sprintf is like fmt.Sprintf, but %q escapes every character that is newer than Unicode 15.
func Sprintf(format string, args ...any) string {
	if text := fmt.Sprintf(format, args...); !strings.ContainsFunc(text, isUnknown) {
		return text
	}
	wrapped := make([]any, len(args))
	for i, arg := range args {
		wrapped[i] = argument{arg}
	}
	return fmt.Sprintf(format, wrapped...)
}

// Appendf appends the result of Sprintf to b.
func Appendf(b []byte, format string, args ...any) []byte {
	return append(b, Sprintf(format, args...)...)
}

func isUnknown(r rune) bool { return r >= utf8.RuneSelf && !unicode.Is(known, r) }

type argument struct{ value any }

// Format implements fmt.Formatter.
func (a argument) Format(out fmt.State, verb rune) {
	text := fmt.Sprintf(fmt.FormatString(out, verb), a.value)
	if verb == 'q' {
		text = escapeUnknown(text)
	}
	fmt.Fprint(out, text)
}

func escapeUnknown(quoted string) string {
	var b strings.Builder
	for _, r := range quoted {
		if isUnknown(r) {
			b.WriteString(strings.Trim(strconv.QuoteRuneToASCII(r), "'"))
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}
