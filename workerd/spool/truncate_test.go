//go:build linux

package spool

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
	"github.com/weirbuild/weir/workerd/internal/diskspace/disktest"
)

const (
	spoolCut  = "\n[weir: the rest of this job's output was dropped: the worker's log spool is full]\n"
	brokenCut = "\n[weir: the rest of this job's output was dropped: the worker cannot write to its disk]\n"
	diskCut   = "\n[weir: the rest of this job's output was dropped: the worker's disk is full]\n"
)

// finishAndRead finishes a log, checks its size and digest, and returns its content.
func finishAndRead(t *testing.T, l *Log) string {
	t.Helper()
	end, err := l.Finish()
	testenv.Must(t, err)
	text := content(t, l)
	if end.Bytes != int64(len(text)) || end.SHA256 != sha256.Sum256([]byte(text)) {
		t.Errorf("the end says %d bytes, the log has %d, or the digest is another", end.Bytes, len(text))
	}
	return text
}

func TestBudget(t *testing.T) {
	forEachMedium(t, func(t *testing.T, s *Spool) {
		a, b := create(t, s, 1), create(t, s, 2)
		if _, err := a.Write(make([]byte, largeBudget-10)); err != nil {
			t.Fatal(err)
		}
		write(t, b, "01234")
		write(t, b, "more than five bytes")
		write(t, b, "x") // this would fit, but is dropped because earlier output was
		if err := b.Cut(); !errors.Is(err, ErrFull) {
			t.Errorf("the log over the budget is cut off because of %v", err)
		}
		if _, err := s.Create(ID{Lease: 3}); !errors.Is(err, ErrFull) {
			t.Fatalf("create in a full spool: %v", err)
		}
		write(t, b, "\nJob succeeded\n")
		if got, want := finishAndRead(t, b), "01234"+spoolCut+"Job succeeded\n"; got != want {
			t.Errorf("%q, want %q", got, want)
		}
		if a.Cut() != nil || len(finishAndRead(t, a)) != largeBudget-10 {
			t.Error("the log within the budget is not whole")
		}
		for lease := range uint64(2) {
			testenv.Must(t, s.Drop(lease+1))
		}
		if _, used, _ := s.Usage(); used != 0 {
			t.Errorf("%d bytes count as used in an empty spool", used)
		}
		create(t, s, 3)
	})
}

func TestFullDisk(t *testing.T) {
	disktest.Disk(t, 4<<20, func(t *testing.T, dir string) {
		s := open(t, dir, 1<<30)
		chatty, quiet, interrupted := create(t, s, 1), create(t, s, 2), create(t, s, 3)
		write(t, chatty, "Building\n")
		write(t, interrupted, "Building\n")
		filler := disktest.Fill(t, dir)
		line := strings.Repeat("x", 1023) + "\n"
		for range 2 << 10 { // Write more than the space that was reserved in advance.
			write(t, chatty, line)
			write(t, interrupted, line)
		}
		write(t, chatty, "Job succeeded\n")
		write(t, quiet, "Job stopped by its worker\n")
		for name, l := range map[string]*Log{"chatty": chatty, "quiet": quiet} {
			if !diskspace.IsFull(l.Cut()) {
				t.Errorf("%s is cut off because of %v", name, l.Cut())
			}
		}
		got := finishAndRead(t, chatty)
		kept, end, _ := strings.Cut(got, diskCut)
		if end != "Job succeeded\n" || strings.Trim(strings.TrimPrefix(kept, "Building\n"), "x\n") != "" {
			t.Errorf("the log ends with %q", got[max(0, len(got)-200):])
		}
		if got := finishAndRead(t, quiet); got != diskCut+"Job stopped by its worker\n" {
			t.Errorf("quiet: %q", got)
		}
		disktest.Fill(t, dir) // fill the space that the finished logs have released
		if _, err := s.Create(ID{Lease: 4}); !diskspace.IsFull(err) {
			t.Errorf("a log on a full disk: %v", err)
		}

		again := open(t, dir, 1<<30)
		l, _ := again.Get(3)
		write(t, l, "\nworker restarted\n")
		got = finishAndRead(t, l)
		if end := got[max(0, len(got)-2*tailReserve):]; !strings.Contains(end, diskCut) || !strings.HasSuffix(end, "\nworker restarted\n") {
			t.Errorf("interrupted: %q", end)
		}
		testenv.Must(t, os.Remove(filler))
		l = create(t, again, 4)
		write(t, l, strings.Repeat(line, 1<<10))
		if got := finishAndRead(t, l); l.Cut() != nil || len(got) != 1<<20 {
			t.Errorf("with room again a log has %d bytes and is cut off because of %v", len(got), l.Cut())
		}
	})
}

// smallMedium is a medium of a few bytes that cannot reserve space.
type smallMedium struct {
	memory
	left int
	err  error
}

func (m *smallMedium) create(ID) (backing, error) { return &smallLog{new(buffer), m}, nil }

type smallLog struct {
	*buffer
	on *smallMedium
}

func (l *smallLog) append(p []byte, last bool) (int, error) {
	n := min(len(p), l.on.left)
	l.on.left -= n
	if _, err := l.buffer.append(p[:n], last); err != nil || n == len(p) {
		return n, err
	}
	return n, l.on.err
}

func TestFullDiskWithoutReservations(t *testing.T) {
	m := &smallMedium{left: 8, err: syscall.ENOSPC}
	l := create(t, newSpool(m, largeBudget), 1)
	write(t, l, "Building\n")
	write(t, l, "Job succeeded\n")
	if _, err := l.Finish(); !diskspace.IsFull(err) {
		t.Fatalf("a log whose cut cannot be told was finished: %v", err)
	}
	m.left = largeBudget
	if err := l.spool.Sync(); err != nil {
		t.Error(err)
	}
	if _, ok := l.End(); !ok {
		t.Error("with room again, the log has no end")
	}
	if got, want := finishAndRead(t, l), "Building"+diskCut+"Job succeeded\n"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}

func TestBrokenDiskIsNotAFullOne(t *testing.T) {
	m := &smallMedium{left: 4, err: syscall.EIO}
	l := create(t, newSpool(m, largeBudget), 1)
	write(t, l, "Building\n")
	if got := finishAndRead(t, l); !errors.Is(l.Cut(), syscall.EIO) || got != "Buil"+brokenCut+"ding\n" {
		t.Errorf("%q, cut off because of %v", got, l.Cut())
	}
}

func TestTruncationLimitsLastLine(t *testing.T) {
	l := create(t, Memory(10), 1)
	write(t, l, strings.Repeat("x", 11))
	long := bytes.Repeat([]byte("y"), 1<<20)
	if n, err := l.Write(long); n != len(long) || err != nil {
		t.Fatal(n, err)
	}
	if got := finishAndRead(t, l); len(got) > tailReserve {
		t.Errorf("a log that was cut off has %d bytes beyond the budget", len(got))
	}
}

// An error would kill the build or discard its result, and the cluster would run the job again.
func TestBrokenDiskCutsTheLogAndKeepsItsLastLine(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := open(t, dir, 1<<20)
	l := create(t, s, 1)
	write(t, l, "Building\n")
	onDisk := l.file.(*file)
	readOnly, err := os.Open(onDisk.path())
	testenv.Must(t, err)
	testenv.Must(t, onDisk.f.Close())
	onDisk.f = readOnly
	write(t, l, "deployed\n")
	write(t, l, "Job succeeded\n")
	const want = "Building\n" + brokenCut + "Job succeeded\n"
	if got := finishAndRead(t, l); got != want || l.Cut() == nil {
		t.Errorf("%q, cut off because of %v", got, l.Cut())
	}
	for off := range len(want) {
		part := make([]byte, min(4, len(want)-off))
		if n, err := l.ReadAt(part, int64(off)); err != nil || string(part[:n]) != want[off:off+len(part)] {
			t.Errorf("at %d: %q, %v", off, part[:n], err)
		}
	}
	testenv.Must(t, s.Sync())
	testenv.Must(t, s.Drop(1))
	if left, _ := filepath.Glob(filepath.Join(dir, "1-*")); len(left) > 0 {
		t.Errorf("left in the spool: %v", left)
	}
}
