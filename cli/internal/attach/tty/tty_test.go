package tty

import (
	"io"
	"os"
	"strings"
	"testing"
	"testing/iotest"
)

func TestEscapeIsAsInSSH(t *testing.T) {
	for keys, want := range map[string]string{"~.x": "(left)", "a\r~.": "a\r(left)", "a~.": "a~.", "~~.": "~.", "~/bin\r": "~/bin\r", "~\r~.": "~\r(left)"} {
		for _, typed := range []io.Reader{strings.NewReader(keys), iotest.OneByteReader(strings.NewReader(keys))} {
			left := ""
			got, err := io.ReadAll(WithEscape(typed, func() { left = "(left)" }))
			if err != nil || string(got)+left != want {
				t.Errorf("%q: %q%s (%v), want %q", keys, got, left, err, want)
			}
		}
	}
}

func TestScreenResetsOnlyWhatIsLeftChanged(t *testing.T) {
	var shown strings.Builder
	s := NewScreen(&shown)
	_, _ = io.Copy(s, iotest.OneByteReader(strings.NewReader("\x1b[?1049;2004h\x1b[?25l[?1h\x1b[?1000h\x1b[?1000l")))
	shown.Reset()
	s.ResetModes()
	if want := "\x1b[?1049l\x1b[?25h\x1b[?2004l\x1b>\x1b[>4;m\x1b[m"; shown.String() != want || !s.IsEditing() {
		t.Errorf("reset with %q, want %q", &shown, want)
	}
}

func TestKeysAfterReleaseAreLeftToTheNextProgram(t *testing.T) {
	keys, typed, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer keys.Close()
	defer typed.Close()
	terminal := &Terminal{in: keys}
	reader := terminal.KeyReader().(*gatedReader)
	if !reader.isOpen() {
		t.Error("no keys are read before the release")
	}
	terminal.Release()
	if reader.isOpen() {
		t.Error("keys are still read after the release")
	}
}
