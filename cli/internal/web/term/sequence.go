package term

import (
	"bytes"
	"strconv"
)

const (
	escape = 0x1b
	bell   = 0x07
	// maxSequence bounds an escape sequence; what is longer is none.
	maxSequence = 256
)

// sequence is an escape sequence. Of those that are not understood, final is 0.
type sequence struct {
	params string
	final  byte
}

// parseFrom reads the sequence at the beginning of a text and returns its length, at least 1. One
// that does not end within the text is all of it, up to maxSequence.
func (s *sequence) parseFrom(text []byte) int {
	if len(text) == 1 {
		return 1
	}
	switch text[1] {
	case '[':
		for i := 2; i < min(len(text), maxSequence); i++ {
			if b := text[i]; b >= 0x40 && b <= 0x7e {
				s.params, s.final = string(text[2:i]), b
				return i + 1
			} else if b < ' ' || b > 0x7e {
				return i // broken off
			}
		}
		return min(len(text), maxSequence)
	case ']', 'P', '_', '^', 'X': // a title, a link, a picture, ...
		for i := 2; i < len(text); i++ {
			if text[i] == bell {
				return i + 1
			} else if text[i] == escape {
				return min(i+2, len(text))
			}
		}
		return len(text)
	case '(', ')', '#', '%': // one more byte says which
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

// StyleAfter is the style in which the next line begins, after a line that began in a style.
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

// CompleteLen is the length of a text without an escape sequence that its end has cut.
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
