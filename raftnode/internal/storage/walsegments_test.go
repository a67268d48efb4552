package storage

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"

	"github.com/weirbuild/weir/internal/testenv"
)

const testSegment = 16 << 10

// testWAL is a WAL that is closed after each write, together with the entries that it should
// contain.
type testWAL struct {
	t     *testing.T
	dir   string
	first uint64
	has   [][]byte // expected data of the entries, from entry 1 on
}

func (w *testWAL) withOpenLog(do func(*wal.WAL)) {
	w.t.Helper()
	l, err := openSegments(w.dir, testSegment, hclog.NewNullLogger())
	if err != nil {
		w.t.Fatalf("%s, after %d entries: %v", w.dir, len(w.has), err)
	}
	do(l)
	must(w.t, l.Close())
}

// write appends entries of these sizes in one write.
func (w *testWAL) write(sizes ...int) {
	w.t.Helper()
	var logs []*raft.Log
	for _, size := range sizes {
		w.has = append(w.has, bytes.Repeat([]byte{byte(len(w.has))}, size))
		logs = append(logs, &raft.Log{Index: uint64(len(w.has)), Term: 1, Data: w.has[len(w.has)-1]})
	}
	w.withOpenLog(func(l *wal.WAL) { must(w.t, l.StoreLogs(logs)) })
}

func (w *testWAL) check() {
	w.t.Helper()
	w.withOpenLog(func(l *wal.WAL) {
		if last, err := l.LastIndex(); err != nil || last != uint64(len(w.has)) {
			w.t.Fatalf("the last entry is %d, %v, want %d", last, err, len(w.has))
		}
		for i := w.first; i <= uint64(len(w.has)); i++ {
			var got raft.Log
			if err := l.GetLog(i, &got); err != nil || !bytes.Equal(got.Data, w.has[i-1]) {
				w.t.Fatalf("entry %d of %d: %d bytes, %v", i, len(w.has), len(got.Data), err)
			}
		}
	})
}

// fullLastSegment returns the last segment if it is full, or "".
func (w *testWAL) fullLastSegment() (file string, size int64) {
	w.t.Helper()
	names, err := filepath.Glob(w.dir + "/*.wal")
	must(w.t, err)
	info, err := os.Stat(slices.Max(names))
	must(w.t, err)
	if info.Size() <= testSegment {
		return "", 0
	}
	return slices.Max(names), info.Size()
}

// A node may stop at the very moment at which a segment is full, compacted or not.
func TestWALContinuesAfterFullSegment(t *testing.T) {
	t.Parallel()
	for _, compact := range []bool{false, true} {
		w, met := &testWAL{t: t, dir: t.TempDir(), first: 1}, 0
		for i := range 150 {
			w.write(900+i, 7)
			if file, _ := w.fullLastSegment(); file != "" {
				met++
			}
			if compact && i%4 == 3 {
				w.withOpenLog(func(l *wal.WAL) { must(t, l.DeleteRange(w.first, w.first+5)) })
				w.first += 6
			}
			w.check()
		}
		if met == 0 {
			t.Error("no segment was closed before there was another")
		}
	}
}

// A crash or a full disk may cut off the write that fills a segment at any byte. Only the earlier writes
// were acknowledged, and the remains of this one may look like entries.
func TestWALContinuesInTornSegment(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	whole := &testWAL{t: t, dir: t.TempDir(), first: 1}
	file, size := "", int64(0)
	for i := 0; file == ""; i++ {
		whole.write(16, 1100, 16, 8)
		file, size = whole.fullLastSegment()
	}
	acknowledged := whole.has[:len(whole.has)-4]
	for cut := size - 1; cut > testSegment; cut = max(cut-11, testSegment) {
		torn := &testWAL{t: t, dir: filepath.Join(t.TempDir(), fmt.Sprint(cut)), first: 1, has: slices.Clone(acknowledged)}
		must(t, os.CopyFS(torn.dir, os.DirFS(whole.dir)))
		must(t, os.Truncate(filepath.Join(torn.dir, filepath.Base(file)), cut))
		torn.check()
		for i := range 12 {
			torn.write(16, 8*i)
			torn.check()
		}
		torn.write(4000, 4000, 4000, 4000, 4000)
		torn.write(1)
		torn.check()
		must(t, os.RemoveAll(torn.dir))
	}
}
