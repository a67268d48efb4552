//go:build linux

package bench

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"math/rand/v2"
)

// buildLog generates the text of a build log: lines like those of test runners, compilers and
// package managers, with numbered names, random times and a few digests. The text is the same in
// each run. S2 compresses it to a fifth; real build logs compress to between a fifth and an eighth.
type buildLog struct {
	random *rand.Rand
	lines  int
	rest   bytes.Buffer
}

func newBuildLog() *buildLog {
	return &buildLog{random: rand.New(rand.NewPCG(1, 2))}
}

// Read implements io.Reader. It never returns io.EOF.
func (l *buildLog) Read(p []byte) (int, error) {
	for l.rest.Len() < len(p) {
		l.appendLine()
	}
	return l.rest.Read(p)
}

func (l *buildLog) appendLine() {
	l.lines++
	n := l.lines
	r := l.random
	switch r.IntN(40) {
	default:
		fmt.Fprintf(&l.rest, "=== RUN   TestReader/case_%d\n--- PASS: TestReader/case_%d (%d.%02ds)\n", n, n, r.IntN(3), r.IntN(100))
	case 0, 1, 2, 3, 4, 5, 6, 7, 8, 9:
		fmt.Fprintf(&l.rest, "[%3d%%] Building CXX object src/module%02d/CMakeFiles/module.dir/file_%04d.cc.o\n", n/100%100, n/1000%100, n%10_000)
	case 10, 11, 12, 13:
		fmt.Fprintf(&l.rest, "go: downloading github.com/example/package%d v%d.%d.%d\n", n, r.IntN(3), r.IntN(30), r.IntN(9))
	case 14, 15, 16, 17:
		fmt.Fprintf(&l.rest, "    reader_test.go:%d: read %d bytes in %dms\n", n%400, r.IntN(1<<20), r.IntN(900))
	case 18, 19, 20, 21:
		fmt.Fprintf(&l.rest, "2026-01-02T15:%02d:%02d.%03dZ INFO  step %d of module%02d done\n", n/6000%60, n/100%60, r.IntN(1000), n, n%53)
	case 22:
		fmt.Fprintf(&l.rest, "sha256:%016x%016x%016x%016x: pulled\n", r.Uint64(), r.Uint64(), r.Uint64(), r.Uint64())
	}
}

// noise is text without a pattern, such as an archive printed in base64.
type noise struct{ random *rand.ChaCha8 }

func newNoise() noise { return noise{rand.NewChaCha8([32]byte{1})} }

// Read implements io.Reader. It never returns io.EOF.
func (n noise) Read(p []byte) (int, error) {
	raw := make([]byte, len(p)/4*3)
	_, _ = n.random.Read(raw) // ChaCha8.Read never fails
	if len(raw) == 0 {
		return copy(p, "="), nil
	}
	base64.StdEncoding.Encode(p, raw)
	return base64.StdEncoding.EncodedLen(len(raw)), nil
}
