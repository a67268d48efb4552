//go:build linux

package docker

import (
	"bytes"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

const fuzzSecret = "hunter2-in-pieces"

// writeInPieces writes a text in pieces of the given size; 0: all at once.
func writeInPieces(t *testing.T, w io.Writer, text []byte, size int) {
	t.Helper()
	for len(text) > 0 {
		n := len(text)
		if size > 0 {
			n = min(size, n)
		}
		if _, err := w.Write(text[:n]); err != nil {
			t.Fatal(err)
		}
		text = text[n:]
	}
}

// FuzzRecords reads any text as BuildKit's progress records: the log does not depend on the
// pieces in which they come.
func FuzzRecords(f *testing.F) {
	type m = map[string]any
	f.Add([]byte(record(f, []m{vertex("a", nil), vertex("b", m{"inputs": []string{"a"}})}, []m{logEntry("a", "one\n"), logEntry("b", "hunter2-in")})+
		record(f, []m{vertex("a", m{"completed": time.Unix(2, 0)}),
			vertex("b", m{"completed": time.Unix(2, 0), "error": "exit code: 2"})}, []m{logEntry("b", "-pieces\n")})+
		"error: failed to solve: broke\n"), uint8(3))
	f.Add([]byte(record(f, []m{vertex("a", m{"cached": true, "completed": time.Unix(2, 0), "inputs": []string{"a"}})}, nil)), uint8(1))
	f.Fuzz(func(t *testing.T, text []byte, size uint8) {
		tell := func(size int) string {
			var out bytes.Buffer
			n := &outputParser{out: &out, request: Request{MaskedValues: [][]byte{[]byte(fuzzSecret)}, Logged: map[string]bool{}}}
			writeInPieces(t, n, text, size)
			_ = n.buildError()
			n.recordLoggedSteps()
			return out.String()
		}
		if whole, parts := tell(0), tell(int(size)); whole != parts {
			t.Errorf("at once:\n%q\nin pieces of %d:\n%q", whole, size, parts)
		}
	})
}

// FuzzSteps interleaves the output of steps, in pieces that often are a secret or part of one. The secret
// never reaches the log, and all other text does.
func FuzzSteps(f *testing.F) {
	f.Add([]byte("\x00\x11\x22\x33\x44\x55\x66\x77\x88\x99"))
	for seed := range byte(50) {
		choices := make([]byte, 100)
		rand.NewChaCha8([32]byte{seed}).Read(choices)
		f.Add(choices)
	}
	f.Fuzz(func(t *testing.T, choices []byte) {
		type m = map[string]any
		var out bytes.Buffer
		n := &outputParser{out: &out, request: Request{MaskedValues: [][]byte{[]byte(fuzzSecret)}}}
		ids := []string{"a", "b", "c"}
		printed := 0
		for _, c := range choices[:min(len(choices), 300)] {
			text := []string{"hunter2", "-in-pieces", "-in", "-pieces", "h", "\n", "plain ", fuzzSecret}[c>>2&7]
			if text == "plain " {
				printed++
			}
			writeInPieces(t, n, []byte(record(t, nil, []m{logEntry(ids[int(c)%len(ids)], text)})), int(c>>5))
		}
		for _, id := range ids {
			writeInPieces(t, n, []byte(record(t, []m{vertex(id, m{"completed": time.Unix(2, 0)})}, nil)), 0)
		}
		if log := out.String(); strings.Contains(log, fuzzSecret) || strings.Count(log, "plain ") != printed {
			t.Errorf("%d times plain text was printed, and the log is\n%s", printed, log)
		}
	})
}

// FuzzPlain reads any text as the human-readable progress of older dockers, in pieces of any size.
func FuzzPlain(f *testing.F) {
	f.Add([]byte("#4 [1/2] FROM busybox\n#4 CACHED\n\n#5 [2/2] RUN one\n#5 0.3 it is hunter2-i\n#5 ...\n\n#6 [1/2] RUN two\n#6 0.4 aside\n#6 DONE 0.4s\n\n"+
		"#5 [2/2] RUN one\n#5 0.3 it is hunter2-in-pieces\n#5 DONE 1.4s\n"), uint8(1))
	f.Add([]byte("#5 [2/2] RUN one\n#5 0.1 no end#5 ERROR: exit code: 9\n------\n > [2/2] RUN one:\n------\nexit code: 9\n"), uint8(7))
	f.Fuzz(func(t *testing.T, text []byte, size uint8) {
		var whole, parts bytes.Buffer
		for size, out := range map[int]*bytes.Buffer{0: &whole, int(size) + 1: &parts} {
			writeInPieces(t, &plainParser{to: &outputParser{out: out, request: Request{MaskedValues: [][]byte{[]byte(fuzzSecret)}}}}, text, size)
		}
		if !bytes.Equal(whole.Bytes(), parts.Bytes()) {
			t.Errorf("at once:\n%q\nin pieces of %d:\n%q", whole.String(), int(size)+1, parts.String())
		}
	})
}
