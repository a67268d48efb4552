package verdict

import "strings"

// MaxMessage is the longest Outcome.message in bytes.
const MaxMessage = 1024

// Ellipsis ends a message that was cut.
const Ellipsis = "..."

// OneLine makes text fit a single line of the log and of an outcome.
func OneLine(s string) string {
	s = strings.Join(strings.FieldsFunc(s, func(r rune) bool { return r == '\n' || r == '\r' }), "; ")
	if len(s) > MaxMessage {
		s = s[:MaxMessage-len(Ellipsis)] + Ellipsis
	}
	return strings.ToValidUTF8(s, "?")
}
