package failure

import (
	"bufio"
	"bytes"
	"io"
	"strconv"
	"strings"

	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/runes"
	"golang.org/x/text/transform"

	"github.com/weirbuild/weir/internal/text/textfile"
)

// escapeStandIn replaces the escape character of colour codes while the text passes through the XML
// decoder, which would refuse that character.
const escapeStandIn = "\x7f"

var (
	xmlDeclaration = re(`^\s*<\?xml\s[^>]*\?>`)
	encodingName   = re(`encoding\s*=\s*["']([^"']*)["']`)
	charReference  = re(`^#(?:x([0-9a-fA-F]+)|([0-9]+));`) // matches a character reference after its &
)

// xmlText reads a report as UTF-8. It replaces the characters that XML forbids but that test tools
// copy into reports, either literally or as character references. A report is in UTF-8, unless it has
// the byte order mark of UTF-16 or declares an 8-bit encoding.
type xmlText struct{ *bufio.Reader }

func newXMLText(file io.Reader) xmlText {
	in := bufio.NewReader(textfile.NewReader(file))
	decodeWith := func(t transform.Transformer) { in = bufio.NewReader(transform.NewReader(in, t)) }
	head, _ := in.Peek(256) // Peek fails for a short file. Any other error comes again with the next read.
	declaration := bytes.Clone(xmlDeclaration.Find(head))
	_, _ = in.Discard(len(declaration)) // drop the declaration: the decoder would refuse XML version 1.1
	if name := encodingName.FindSubmatch(declaration); name != nil {
		// Python writes latin-1, which the index knows as latin1. An unknown name gives nil.
		declared, _ := htmlindex.Get(strings.Replace(strings.ToLower(string(name[1])), "latin-", "latin", 1))
		if eightBit, ok := declared.(*charmap.Charmap); ok {
			decodeWith(eightBit.NewDecoder())
		}
	}
	decodeWith(runes.Map(replaceForbidden)) // also replaces invalid UTF-8
	return xmlText{in}
}

func replaceForbidden(r rune) rune {
	switch {
	case r == 0x1b:
		return rune(escapeStandIn[0])
	case r < ' ' && r != '\n' && r != '\t', r == 0xfffe, r == 0xffff, r > 0x10ffff:
		return ' '
	}
	return r
}

// ReadByte implements io.ByteReader, which is all that the XML decoder uses.
func (t xmlText) ReadByte() (byte, error) {
	b, err := t.Reader.ReadByte()
	if err != nil || b != '&' {
		return b, err
	}
	next, _ := t.Peek(16)
	m := charReference.FindSubmatch(next)
	if m == nil {
		return b, nil
	}
	digits := m[1]
	base := 16
	if len(digits) == 0 {
		digits = m[2]
		base = 10
	}
	n, _ := strconv.ParseInt(string(digits), base, 32) // on overflow n is the largest int32, which is then replaced
	if r := replaceForbidden(rune(n)); r != rune(n) {
		_, err = t.Discard(len(m[0]))
		return byte(r), err
	}
	return b, nil
}
