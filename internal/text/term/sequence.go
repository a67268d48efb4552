package term

import (
	"bytes"
	"strconv"
)

const (
	escape = 0x1b
	bell   = 0x07
	// maxSequence is the maximum length of an escape sequence. Anything longer is not treated as one.
	maxSequence = 256
)

// sequence is an escape sequence. final is 0 if the sequence is not understood.
type sequence struct {
	params string
	final  byte
}

// parseFrom parses the sequence at the start of text and returns its length, at least 1. An unterminated
// sequence takes up the rest of the text, up to maxSequence.
func (s *sequence) parseFrom(text []byte) int {
	if len(text) == 1 {
		return 1
	}
	switch text[1] {
	case '[':
		for i := 2; i < min(len(text), maxSequence); i++ {
			if b := text[i]; b >= 0x40 && b <= 0x7e {
				s.params = string(text[2:i])
				s.final = b
				return i + 1
			} else if b < ' ' || b > 0x7e {
				return i // malformed
			}
		}
		return min(len(text), maxSequence)
	case ']', 'P', '_', '^', 'X': // a window title, a link, an image, ...
		for i := 2; i < len(text); i++ {
			if text[i] == bell {
				return i + 1
			} else if text[i] == escape {
				return min(i+2, len(text))
			}
		}
		return len(text)
	case '(', ')', '#', '%': // followed by one more byte
		return min(3, len(text))
	}
	return 2
}

func (s *sequence) numericParam() int {
	n, err := strconv.Atoi(s.params)
	if err != nil || n < 0 {
		return 0
	}
	return n
}

// StyleAfter returns the style in effect at the end of a line that began in the given style.
func StyleAfter(line []byte, style Style) Style {
	for {
		i := bytes.IndexByte(line, escape)
		if i < 0 {
			return style
		}
		var s sequence
		n := s.parseFrom(line[i:])
		if s.final == 'm' {
			style.applySGR(s.params)
		}
		line = line[i+n:]
	}
}

// CompleteLen returns the length of text, excluding an incomplete escape sequence at its end.
func CompleteLen(text []byte) int {
	i := bytes.LastIndexByte(text, escape)
	if i < 0 || len(text)-i >= maxSequence {
		return len(text)
	}
	var s sequence
	if n := s.parseFrom(text[i:]); i+n < len(text) || s.final != 0 {
		return len(text)
	}
	return i
}
