package sexp

import (
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

var escapes = map[byte]byte{'n': '\n', 't': '\t', 'b': '\b', 'r': '\r', '\\': '\\', '"': '"', '\'': '\''}

// readQuotedAtom reads an atom in double quotes.
func (r *reader) readQuotedAtom() (string, error) {
	start := r.pos
	var b strings.Builder
	for r.readByte(); r.hasMore(); {
		at := r.pos
		switch c := r.readByte(); c {
		case '"':
			return b.String(), nil
		case '\\':
			if err := r.readEscape(at, &b); err != nil {
				return "", err
			}
		default:
			b.WriteByte(c)
		}
	}
	return "", Errorf(start, `this string is never closed: add the missing "`)
}

// readEscape reads the characters after a backslash. As in sexplib, a backslash before an unknown
// character stands for itself. This is also true before too few digits, which sexplib refuses.
func (r *reader) readEscape(at Pos, b *strings.Builder) error {
	c := r.peek(0)
	known, simple := escapes[c]
	switch {
	case !r.hasMore():
		return nil // report the missing end of the string instead
	case simple:
		r.readByte()
		b.WriteByte(known)
	case c == '\n':
		r.readByte()
		r.skipIndentation(b)
	case c == '\r': // drop the backslash and keep the carriage return
	case isDigits(r.peekString(0, 3), 3, "0123456789"):
		return r.readByteCode(at, b, r.peekString(0, 3), 10)
	case c == 'x' && isDigits(r.peekString(1, 2), 2, "0123456789abcdefABCDEF"):
		r.readByte()
		return r.readByteCode(at, b, r.peekString(0, 2), 16)
	default:
		b.WriteByte('\\')
	}
	return nil
}

// skipIndentation skips the indentation after an escaped line break. At the beginning of a line, a
// backslash after the indentation preserves the space that follows. Earlier versions of weir wrote
// specs that way.
func (r *reader) skipIndentation(b *strings.Builder) {
	for r.peek(0) == ' ' || r.peek(0) == '\t' {
		r.readByte()
	}
	if r.peekString(0, 2) == `\ ` && strings.HasSuffix(b.String(), "\n") {
		r.readByte()
	}
}

// readByteCode consumes text, a number in the given base, and writes the byte with that value.
func (r *reader) readByteCode(at Pos, b *strings.Builder, text string, base int) error {
	n, err := strconv.ParseUint(text, base, 8)
	if err != nil {
		return Errorf(at, `\%s is not a byte: the largest is \255`, text)
	}
	for range text {
		r.readByte()
	}
	b.WriteByte(byte(n))
	return nil
}

// peekString returns the next n bytes after skip bytes, or fewer at the end of the text.
func (r *reader) peekString(skip, n int) string {
	from := min(r.off+skip, len(r.text))
	return r.text[from:min(from+n, len(r.text))]
}

func isDigits(s string, n int, of string) bool {
	return len(s) == n && strings.Trim(s, of) == ""
}

// Quote returns the text of an atom, with double quotes only if it needs them.
func Quote(atom string) string {
	if isBareAtom(atom) {
		return atom
	}
	var b strings.Builder
	b.WriteByte('"')
	for i := 0; i < len(atom); {
		c, size := utf8.DecodeRuneInString(atom[i:])
		quoteRune(&b, c, atom[i:i+size])
		i += size
	}
	b.WriteByte('"')
	return b.String()
}

func quoteRune(b *strings.Builder, c rune, text string) {
	switch c {
	case '"', '\\':
		b.WriteString(`\` + text)
		return
	case '\n':
		b.WriteString(`\n`)
		return
	case '\t':
		b.WriteString(`\t`)
		return
	case '\r':
		b.WriteString(`\r`)
		return
	case '\b':
		b.WriteString(`\b`)
		return
	}
	if unicode.IsPrint(c) && (c != utf8.RuneError || len(text) > 1) {
		b.WriteString(text)
		return
	}
	for i := range len(text) {
		code := strconv.Itoa(int(text[i]))
		b.WriteString(`\` + "000"[len(code):] + code)
	}
}

// isBareAtom reports whether an atom needs no quotes.
func isBareAtom(atom string) bool {
	for i := range len(atom) {
		c := atom[i]
		isVisibleASCII := c > ' ' && c < 0x7f
		if !isVisibleASCII || isDelimiter(c) || c == '\\' {
			return false
		}
	}
	return atom != "" && !strings.Contains(atom, "#|") && !strings.Contains(atom, "|#")
}
