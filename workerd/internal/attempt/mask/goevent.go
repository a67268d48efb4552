package mask

import "bytes"

// maxEventBytes is the longest line that counts as an event. The 1,024 bytes of an event's output take
// at most 6 KiB in JSON.
const maxEventBytes = 16 << 10

// Parts of an output event of go test -json. Only cmd/test2json without -t leaves out the time.
const (
	timeField       = `{"Time":"`
	actionField     = `"Action":"output"`
	outputField     = `,"Output":"`
	outputTypeField = `,"OutputType":"` // since Go 1.27
)

// outputEvent is a line of go test -json with a test's output. The line may be unfinished.
type outputEvent struct {
	line       []byte
	source     []byte // the fields that name the package and the test
	start, end int    // of the output's text in the line; both are 0 until the text begins
	isClosed   bool   // the quote after the text has arrived
}

// parseOutputEvent parses a line as far as it has arrived. It reports whether the line is an output
// event, or may become one.
func parseOutputEvent(line []byte) (e outputEvent, ok bool) {
	fields, ok := skipTimeAndAction(line)
	if !ok {
		return e, false
	}
	at := bytes.Index(fields, []byte(outputField))
	if at < 0 {
		return e, true
	}
	e = outputEvent{line: line, source: fields[:at], start: len(line) - len(fields) + at + len(outputField)}
	e.end = e.start + findClosingQuote(line[e.start:])
	e.isClosed = e.end < len(line)
	return e, true
}

// skipTimeAndAction returns the fields after an output event's action. ok is false if the line begins in another way.
func skipTimeAndAction(line []byte) (fields []byte, ok bool) {
	rest, hasTime := skipPrefix(line, timeField)
	if !hasTime {
		return skipPrefix(line, "{"+actionField)
	}
	quote := bytes.IndexByte(rest, '"')
	if quote < 0 {
		return nil, true
	}
	return skipPrefix(rest[quote:], `",`+actionField)
}

// skipPrefix is like bytes.CutPrefix, but also accepts a text that ends within the prefix.
func skipPrefix(text []byte, prefix string) (rest []byte, ok bool) {
	if len(text) < len(prefix) {
		return nil, string(text) == prefix[:len(text)]
	}
	return text[len(prefix):], string(text[:len(prefix)]) == prefix
}

// findClosingQuote returns the length of the JSON string whose content begins the text.
func findClosingQuote(text []byte) int {
	for from := 0; ; {
		at := bytes.IndexByte(text[from:], '"')
		if at < 0 {
			return len(text)
		}
		if !endsInEscape(text[:from+at]) {
			return from + at
		}
		from += at + 1
	}
}

// endsInEscape reports whether the byte after a part of a JSON string is escaped.
func endsInEscape(text []byte) bool {
	count := 0
	for count < len(text) && text[len(text)-1-count] == '\\' {
		count++
	}
	return count%2 == 1
}

// endsInNewline reports whether the content of a JSON string ends with a newline.
func endsInNewline(text []byte) bool {
	before, ok := bytes.CutSuffix(text, []byte("n"))
	return ok && endsInEscape(before)
}

// isWellFormed reports whether a finished line has nothing after its output but the output's type. So a mask
// that takes the end of the line removes no other text.
func (e outputEvent) isWellFormed() bool {
	if !e.isClosed {
		return false
	}
	rest := bytes.TrimRight(e.line[e.end+1:], "\r\n")
	if outputType, ok := bytes.CutPrefix(rest, []byte(outputTypeField)); ok {
		_, rest, _ = bytes.Cut(outputType, []byte(`"`))
	}
	return string(rest) == "}"
}

// skipUncutLines returns the length of the whole lines at the beginning of a text that are
// certainly no cut events. It passes over most of every log, so it looks at few bytes.
func skipUncutLines(text []byte) int {
	for from := 0; from < len(text); {
		if text[from] != '{' {
			brace := bytes.IndexByte(text[from:], '{')
			if brace < 0 {
				break
			}
			from += brace
		}
		length := bytes.IndexByte(text[from:], '\n')
		if length < 0 {
			break
		}
		beginsLine := from == 0 || text[from-1] == '\n'
		if beginsLine && mayBeCut(text[from:from+length]) {
			return from
		}
		from += length + 1
	}
	if len(text) > 0 && text[len(text)-1] == '\n' {
		return len(text)
	}
	return bytes.LastIndexByte(text, '\n') + 1
}

// mayBeCut reports whether a whole line may be an output event that does not end with a newline.
func mayBeCut(line []byte) bool {
	if before, ok := bytes.CutSuffix(line, []byte(`"}`)); ok && endsInNewline(before) {
		return false
	}
	if _, isOutput := skipTimeAndAction(line); !isOutput {
		return false
	}
	const longestEnd = len(`\n"` + outputTypeField + `error-continue"}` + "\r")
	for at := len(line) - len(`"}`); at >= max(1, len(line)-longestEnd); at-- {
		if line[at] == '"' && line[at-1] == 'n' {
			return !endsInNewline(line[:at])
		}
	}
	return true
}
