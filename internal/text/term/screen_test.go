package term

import (
	"bytes"
	"slices"
	"strings"
	"testing"
)

// showScreen returns the visible lines of a log that arrives in pieces of a size.
func showScreen(log string, size int) string {
	var s Screen
	for piece := range slices.Chunk([]byte(log), size) {
		for part := range bytes.Lines(piece) {
			s.Add(part)
		}
	}
	var shown []string
	for i, line := range slices.Collect(strings.Lines(log)) {
		if text, hidden := s.Shown(i+1, []byte(line)); !hidden {
			shown = append(shown, string(Text(text)))
		}
	}
	return strings.Join(shown, "|")
}

func TestScreenObeysTheCursor(t *testing.T) {
	for _, c := range []struct{ name, log, want string }{
		{"one line", "a\n10%\n\x1b[1A\x1b[2K100%\nb\n", "a|100%|b"},
		{"a block", "a\nx 1\ny 1\n\x1b[2Ax 2\ny 2\n\x1b[2Fx 3\ny 3\n", "a|x 3|y 3"},
		{"a block that shrinks", "a\nx\ny\nz\n\x1b[3A\x1b[Jdone\n", "a|done"},
		{"erasing upwards", "a\nx\ny\n\x1b[2K\x1b[1A\x1b[2K\x1b[1A\x1b[2K\x1b[Gdone\n", "a|done"},
		{"up and down within a line", "x: wait\ny: wait\n\x1b[2A\x1b[2K\rx: done\r\x1b[2B\x1b[1A\x1b[2K\ry: done\r\x1b[1BDigest\n", "x: done|y: done|Digest"},
		{"nested bars", "outer 0\n\rinner 1\x1b[A\n\rinner 2\x1b[A\router 1\n\nend\n", "outer 1|inner 2|end"},
		{"passing a row", "a\nb\n\x1b[2A\n\nc\n", "a|b|c"},
		{"above the top", "a\n\x1b[99999999999999999999A\x1b[9Ab\n", "b"},
		{"clearing the screen", "a\n\x1b[H\x1b[2Jb\n", "a|b"},
	} {
		for _, size := range []int{1, 3, 1000} {
			if have := showScreen(c.log, size); have != c.want {
				t.Errorf("%s, in pieces of %d: %q, want %q", c.name, size, have, c.want)
			}
		}
	}
}

func FuzzScreen(f *testing.F) {
	f.Add("a\nb\x1b[2Ac\x1b[J\x1b[Bd\n\x1b]8;;\x1b[A http://a.org/(x)).\n", uint8(2))
	f.Fuzz(func(t *testing.T, log string, size uint8) {
		if shown := showScreen(log, int(size)+1); strings.ContainsRune(shown, escape) {
			t.Errorf("%q", shown)
		}
		spans, _ := Line([]byte(log), Style{})
		for _, s := range WithLinks(spans) {
			if s.Link != "" && (!strings.HasPrefix(s.Link, "http") || !strings.Contains(s.Link, s.Text)) {
				t.Errorf("%+v", s)
			}
		}
	})
}

func TestLinks(t *testing.T) {
	for line, want := range map[string]string{
		"see https://example.org/a?b=1&c=%20#d.":           "https://example.org/a?b=1&c=%20#d",
		"(http://example.org/x_(y)), <http://[::1]:80/>":   "http://example.org/x_(y) http://[::1]:80/",
		"http://localhost:\x1b[1m5173\x1b[0m/ up":          "http://localhost:5173/",
		`"https://example.org/"onclick=x`:                  "https://example.org/",
		"javascript://a file:///etc http:// xhttp://a.org": "",
		"https://example.org@example.net/":                 "",
		"\x1b]8;;https://example.net\x07text\x1b]8;;\x07":  "",
	} {
		spans, _ := Line([]byte(line), Style{})
		var links []string
		text := ""
		for _, s := range WithLinks(spans) {
			text += s.Text
			if s.Link != "" {
				links = append(links, s.Link)
			}
		}
		if have := strings.Join(slices.Compact(links), " "); have != want || text != string(Text([]byte(line))) {
			t.Errorf("%q reads %q and links to %q, want %q", line, text, have, want)
		}
	}
}
