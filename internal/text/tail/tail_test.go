package tail

import (
	"io"
	"testing"
)

func TestWriterKeepsTheEnd(t *testing.T) {
	for _, c := range []struct {
		writes         []string
		wholeLines     bool
		want, lastLine string
	}{
		{[]string{"one\n"}, false, "one\n", "one"},
		{[]string{"first\n", "second\n", "\n"}, false, "t\nsecond\n\n", "second"},
		{[]string{"first\n", "second\n", "\n"}, true, "second\n\n", "second"},
		{[]string{"first\nabcd\nefgh\n"}, true, "abcd\nefgh\n", "efgh"},
		{[]string{"one line that is too long\n"}, true, " too long\n", "too long"},
	} {
		w := &Writer{Limit: 10, WholeLines: c.wholeLines}
		for _, text := range c.writes {
			if n, err := io.WriteString(w, text); n != len(text) || err != nil {
				t.Fatalf("writing %q gives %d, %v", text, n, err)
			}
		}
		if w.String() != c.want || w.LastLine() != c.lastLine {
			t.Errorf("of %q, %q is kept, and the last line is %q", c.writes, w, w.LastLine())
		}
	}
}

func TestWriterWithoutLimitPanics(t *testing.T) {
	defer func() {
		if recover() == nil {
			t.Error("it does not panic")
		}
	}()
	_, _ = io.WriteString(new(Writer), "lost")
}
