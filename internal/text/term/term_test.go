package term

import (
	"fmt"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"
)

// formatSpans writes spans as text with the classes in brackets.
func formatSpans(spans []Span) string {
	var b strings.Builder
	for _, s := range spans {
		if c := s.Style.Classes(); c != "" {
			fmt.Fprintf(&b, "[%s]", c)
		} else if b.Len() > 0 {
			b.WriteString("[]")
		}
		b.WriteString(s.Text)
	}
	return b.String()
}

func TestLine(t *testing.T) {
	for _, c := range []struct{ line, want string }{
		{"plain\n", "plain"},
		{"", ""},
		{"\x1b[31mred\x1b[0m not", "[c1]red[] not"},
		{"\x1b[1;4;92mall\x1b[m", "[c10 b u]all"},
		{"\x1b[38;5;196mred\x1b[39m, \x1b[48;2;0;0;255mblue", "[c9]red[], [k12]blue"},
		{"\x1b[38:5:2mgreen", "[c2]green"},
		{"\x1b[7minverse\x1b[27m", "[inv]inverse"},
		{"10%\r50%\r100%\r\n", "100%"},
		{"long text\rshort", "shorttext"},
		{"long text\r\x1b[Kshort", "short"},
		{"abc\x1b[2Dxy", "axy"},
		{"ab\b\bcd", "cd"},
		{"a\tb", "a       b"},
		{"\x1b]8;;http://example.org\x07link\x1b]8;;\x1b\\ end", "link end"},
		{"\x1b]0;never ends", ""},
		{"\x1b[31", ""},
		{"\x1b(Btext\x1b", "text"},
		{"a\x00\x07b\x7f\u0085", "ab"},
		{"\xff!", "\ufffd!"},
		{"\u202etxt.exe", "\ufffdtxt.exe"},
		{"\x1b[999999999Cx\t", ""},
	} {
		spans, _ := Line([]byte(c.line), Style{})
		if got := formatSpans(spans); strings.TrimLeft(got, " ") != c.want {
			t.Errorf("%q is shown as %q, want %q", c.line, got, c.want)
		}
	}
	if _, cut := Line([]byte(strings.Repeat("x", MaxColumns+1)), Style{}); !cut {
		t.Error("a line that is too long is not said to be cut")
	}
}

func TestStyleCarriesOverLines(t *testing.T) {
	style := StyleAfter([]byte("\x1b[1mbold \x1b[31mand red\n"), Style{})
	if spans, _ := Line([]byte("still"), style); formatSpans(spans) != "[c1 b]still" {
		t.Errorf("the next line is %q", formatSpans(spans))
	}
	for text, want := range map[string]int{"abc": 3, "ab\x1b[3": 2, "ab\x1b[31m": 7, "ab\x1b": 2, "\x1b[31mx": 6} {
		if got := CompleteLen([]byte(text)); got != want {
			t.Errorf("%d bytes of %q are whole, want %d", got, text, want)
		}
	}
}

func FuzzLine(f *testing.F) {
	f.Add([]byte("\x1b[31mred\rx\tb\b\x1b]0;t\x07\x1b[5G\x1b[1K\u202e\xff"))
	f.Fuzz(func(t *testing.T, line []byte) {
		spans, _ := Line(line, Style{})
		columns := 0
		for _, s := range spans {
			if !utf8.ValidString(s.Text) {
				t.Errorf("%q has bytes that are not UTF-8", s.Text)
			}
			for _, r := range s.Text {
				columns++
				if unicode.IsControl(r) || reordersText(r) {
					t.Errorf("%q has %U", s.Text, r)
				}
			}
		}
		if columns > MaxColumns {
			t.Errorf("%d columns", columns)
		}
		if n := CompleteLen(line); n < 0 || n > len(line) {
			t.Errorf("%d of %d bytes are whole", n, len(line))
		}
	})
}
