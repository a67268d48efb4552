package sidelog

import (
	"fmt"
	"strings"
	"testing"
)

func TestNotesWaitForTheEndOfTheLine(t *testing.T) {
	var out strings.Builder
	log := New(&out)
	log.Note("[a]")
	fmt.Fprint(log, "hun")
	log.Note("[b]")
	fmt.Fprint(log, "ter2\n")
	fmt.Fprint(log, "last")
	log.Note("[c]")
	log.Flush()
	if want := "[a]\nhunter2\n[b]\nlast\n[c]\n"; out.String() != want {
		t.Errorf("the log is %q, want %q", out.String(), want)
	}
}

func TestTailIsLimited(t *testing.T) {
	tail := NewTail(2)
	fmt.Fprint(tail, "a\nb\nc\n")
	if got := tail.String(); got != "b\nc" {
		t.Errorf("the tail is %q", got)
	}
	fmt.Fprint(tail, strings.Repeat("x", 3*maxTail))
	if got := len(tail.String()); got != maxTail {
		t.Errorf("the tail has %d bytes, want %d", got, maxTail)
	}
}
