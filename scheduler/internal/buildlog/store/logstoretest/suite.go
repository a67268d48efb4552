// Package logstoretest tests implementations of [store.Store]. It finds stores that lose,
// mix up or invent bytes, also after a restart. How they store the bytes does not matter.
package logstoretest

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"io"
	"maps"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
)

const testTimeout = 30 * time.Second

// Maker opens stores of one implementation.
type Maker struct {
	// Open opens the store in a directory that the test created. The directory may hold an
	// earlier store's files. The suite closes the store.
	Open func(t testing.TB, dir string) store.Store
	// Tidy runs one round of housekeeping; nil: there is none.
	Tidy func(t testing.TB, s store.Store)
}

// Run runs the suite.
func Run(t *testing.T, m Maker) {
	for name, test := range map[string]func(*testing.T, Maker){
		"bytes come back as they were":       testBytes,
		"offsets":                            testOffsets,
		"complete":                           testComplete,
		"many logs with one write":           testPut,
		"packed pieces":                      testPacked,
		"a voucher's word":                   testVoucher,
		"empty logs":                         testEmpty,
		"drop":                               testDrop,
		"durable":                            testDurable,
		"reopened":                           testReopen,
		"watch":                              testWatch,
		"keys and usage":                     testKeys,
		"closed":                             testClosed,
		"many writers, readers and droppers": testConcurrency,
		"random commands against a model":    testModel,
	} {
		t.Run(name, func(t *testing.T) { test(t, m) })
	}
}

func openStore(t testing.TB, m Maker) store.Store {
	t.Helper()
	s := m.Open(t, t.TempDir())
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
	})
	return s
}

func testBytes(t *testing.T, m Maker) {
	s := openStore(t, m)
	k := Key(1)
	text := Text(Key(1), 300_000)
	for off := 0; off < len(text); {
		n := min(1+off/3, len(text)-off)
		end, err := s.Append(k, int64(off), text[off:off+n])
		if err != nil || end != int64(off+n) {
			t.Fatalf("append %d at %d: end %d, %v", n, off, end, err)
		}
		off += n
		Want(t, s, k, text[:off])
	}
	big := Text(Key(2), 5<<20)
	Put(t, s, Key(2), big)
	Want(t, s, Key(2), big)
	Want(t, s, k, text)
	random := rand.New(rand.NewPCG(1, 0))
	for range 200 {
		off := random.IntN(len(text))
		p := make([]byte, random.IntN(len(text)-off)+1)
		n, err := s.ReadAt(k, p, int64(off))
		if err != nil || n != len(p) || !bytes.Equal(p, text[off:off+n]) {
			t.Fatalf("read %d at %d: %d bytes, %v", len(p), off, n, err)
		}
	}
}

func testOffsets(t *testing.T, m Maker) {
	s := openStore(t, m)
	k := Key(1)
	appends := func(off int64, data string, want int64, wantErr error) {
		t.Helper()
		if end, err := s.Append(k, off, []byte(data)); end != want || !errors.Is(err, wantErr) {
			t.Errorf("append %q at %d: end %d, %v; want %d, %v", data, off, end, err, want, wantErr)
		}
	}
	appends(1, "x", 0, store.ErrGap)
	if _, ok := s.Stat(k); ok {
		t.Error("a refused append made a log")
	}
	appends(0, "hello", 5, nil)
	appends(6, "x", 5, store.ErrGap)
	appends(0, "hell", 5, nil)
	appends(3, "lo world", 11, nil)
	appends(11, "", 11, nil)
	appends(5, "", 11, nil)
	Want(t, s, k, []byte("hello world"))
	if _, err := s.Append(k, -1, []byte("x")); err == nil {
		t.Error("a negative offset was accepted")
	}
	if _, err := s.ReadAt(k, make([]byte, 1), -1); err == nil {
		t.Error("a negative offset was read")
	}
	for off, want := range map[int64]int{0: 11, 10: 1, 11: 0, 100: 0} {
		if n, err := s.ReadAt(k, make([]byte, 20), off); n != want || err != io.EOF {
			t.Errorf("read at %d: %d, %v; want %d and io.EOF", off, n, err, want)
		}
	}
	if _, err := s.ReadAt(Key(9), make([]byte, 1), 0); !errors.Is(err, store.ErrNotFound) {
		t.Errorf("read of an unknown log: %v", err)
	}
}

func testComplete(t *testing.T, m Maker) {
	s := openStore(t, m)
	k := Key(1)
	text := []byte("some text")
	sum := store.Digest(sha256.Sum256(text))
	if _, err := s.Append(k, 0, text); err != nil {
		t.Fatal(err)
	}
	if n, d, err := s.Digest(k); n != 9 || d != sum || err != nil {
		t.Errorf("digest: %d, %v, %v", n, d, err)
	}
	refused := func(n int64, d store.Digest) {
		t.Helper()
		before, _ := s.Stat(k)
		if err := s.Complete(k, n, d); !errors.Is(err, store.ErrMismatch) {
			t.Errorf("Complete with other values: %v", err)
		}
		if after, _ := s.Stat(k); after != before {
			t.Errorf("a refused Complete changed %+v to %+v", before, after)
		}
	}
	refused(8, sum)
	refused(10, sum)
	refused(9, store.Digest{})
	for range 2 {
		testenv.Must(t, s.Complete(k, 9, sum))
	}
	refused(9, store.Digest{})
	refused(8, sum)
	if end, err := s.Append(k, 4, text[4:]); end != 9 || err != nil {
		t.Errorf("append what is known to a complete log: %d, %v", end, err)
	}
	if end, err := s.Append(k, 9, []byte("x")); end != 9 || !errors.Is(err, store.ErrComplete) {
		t.Errorf("append to a complete log: %d, %v", end, err)
	}
	if n, d, err := s.Digest(k); n != 9 || d != sum || err != nil {
		t.Errorf("digest of a complete log: %d, %v, %v", n, d, err)
	}
	if _, _, err := s.Digest(Key(2)); !errors.Is(err, store.ErrNotFound) {
		t.Errorf("digest of an unknown log: %v", err)
	}
	if err := s.Complete(Key(2), 3, sum); !errors.Is(err, store.ErrMismatch) {
		t.Errorf("Complete of an unknown log: %v", err)
	}
}

func testEmpty(t *testing.T, m Maker) {
	dir := t.TempDir()
	s := m.Open(t, dir)
	k := Key(1)
	if end, err := s.Append(k, 0, nil); end != 0 || err != nil {
		t.Errorf("append nothing: %d, %v", end, err)
	}
	testenv.Must(t, s.Complete(k, 0, sha256.Sum256(nil)))
	for range 2 {
		if info, ok := s.Stat(k); !ok || !info.Complete || info.Size != 0 {
			t.Errorf("an empty log: %+v, %v", info, ok)
		}
		if n, err := s.ReadAt(k, make([]byte, 1), 0); n != 0 || err != io.EOF {
			t.Errorf("read an empty log: %d, %v", n, err)
		}
		if _, err := s.Append(k, 0, []byte("x")); !errors.Is(err, store.ErrComplete) {
			t.Errorf("append to an empty complete log: %v", err)
		}
		testenv.Must(t, s.Close())
		s = m.Open(t, dir)
	}
	testenv.Must(t, s.Drop(k))
	testenv.Must(t, s.Close())
}

func testDrop(t *testing.T, m Maker) {
	dir := t.TempDir()
	s := m.Open(t, dir)
	for job := range uint64(4) {
		Put(t, s, Key(job), Text(Key(job), 5000))
	}
	if _, err := s.Append(Key(9), 0, []byte("not complete")); err != nil {
		t.Fatal(err)
	}
	testenv.Must(t, s.Drop(Key(1), Key(2), Key(9), Key(77)))
	again := []byte("another life")
	if _, err := s.Append(Key(1), 0, again); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		Want(t, s, Key(0), Text(Key(0), 5000))
		Want(t, s, Key(1), again)
		Want(t, s, Key(3), Text(Key(3), 5000))
		for _, k := range []store.Key{Key(2), Key(9), Key(77)} {
			if info, ok := s.Stat(k); ok {
				t.Errorf("dropped log %v: %+v", k, info)
			}
			if _, err := s.ReadAt(k, make([]byte, 1), 0); !errors.Is(err, store.ErrNotFound) {
				t.Errorf("read of a dropped log: %v", err)
			}
		}
		testenv.Must(t, s.Close())
		s = m.Open(t, dir)
	}
	testenv.Must(t, s.Close())
}

func testDurable(t *testing.T, m Maker) {
	s := openStore(t, m)
	k := Key(1)
	durable := func(size, want int64) {
		t.Helper()
		if info, _ := s.Stat(k); info.Size != size || info.Durable != want {
			t.Errorf("size %d, durable %d; want %d, %d", info.Size, info.Durable, size, want)
		}
	}
	for i := range int64(3) {
		if _, err := s.Append(k, i*4, []byte("some")); err != nil {
			t.Fatal(err)
		}
		durable(i*4+4, i*4)
		Sync(t, s)
		durable(i*4+4, i*4+4)
	}
	Sync(t, s)
	durable(12, 12)
}

func testReopen(t *testing.T, m Maker) {
	dir := t.TempDir()
	s := m.Open(t, dir)
	text := Text(Key(1), 200_000)
	for i := range 10 { // a restart between two appends changes nothing
		if end, err := s.Append(Key(1), int64(i*20_000), text[i*20_000:(i+1)*20_000]); err != nil || end != int64(i+1)*20_000 {
			t.Fatalf("append %d: %d, %v", i, end, err)
		}
		Put(t, s, Key(uint64(100+i)), text[:i*1000])
		testenv.Must(t, s.Close())
		s = m.Open(t, dir)
		Want(t, s, Key(1), text[:(i+1)*20_000])
	}
	if err := s.Complete(Key(1), int64(len(text)), sha256.Sum256(text)); err != nil {
		t.Errorf("the digest did not survive: %v", err)
	}
	for i := range 10 {
		Want(t, s, Key(uint64(100+i)), text[:i*1000])
		if info, _ := s.Stat(Key(uint64(100 + i))); !info.Complete || info.Durable != int64(i*1000) {
			t.Errorf("complete log after restarts: %+v", info)
		}
	}
	testenv.Must(t, s.Close())
}

func testWatch(t *testing.T, m Maker) {
	s := openStore(t, m)
	k := Key(1)
	woken, cancel := s.Watch(k)
	defer cancel()
	other, cancelOther := s.Watch(Key(2))
	defer cancelOther()
	wait := func(what string) {
		t.Helper()
		select {
		case <-woken:
		case <-time.After(testTimeout):
			t.Fatalf("%s woke nobody", what)
		}
	}
	for range 3 { // Nobody receives in between, so the wake-ups merge into one.
		if _, err := s.Append(k, 0, []byte("x")); err != nil {
			t.Fatal(err)
		}
	}
	wait("append")
	testenv.Must(t, s.Complete(k, 1, sha256.Sum256([]byte("x"))))
	wait("complete")
	testenv.Must(t, s.Drop(k))
	wait("drop")
	cancel()
	if _, err := s.Append(k, 0, []byte("y")); err != nil {
		t.Fatal(err)
	}
	select {
	case <-woken:
		t.Error("woken after cancel")
	case <-other:
		t.Error("woken for another log")
	default:
	}
}

func testKeys(t *testing.T, m Maker) {
	s := openStore(t, m)
	want := map[store.Key]store.Info{}
	for job := range uint64(50) {
		k := store.Key{Job: job % 10, Attempt: uint32(job / 10)}
		Put(t, s, k, Text(k, 100))
		want[k] = store.Info{Size: 100, Durable: 100, Complete: true}
	}
	if _, err := s.Append(Key(999), 0, []byte("live")); err != nil {
		t.Fatal(err)
	}
	want[Key(999)] = store.Info{Size: 4, Durable: 4}
	Sync(t, s)
	if have := maps.Collect(s.Keys()); !maps.Equal(have, want) {
		t.Errorf("keys: %v", have)
	}
	for range s.Keys() {
		break // a caller may stop early
	}
	if u := s.Usage(); u.Logs != 51 || u.Incomplete != 1 || u.Expired != 0 || u.LiveBytes < 5004 || u.DiskBytes < u.LiveBytes {
		t.Errorf("usage: %+v", u)
	}
}

func testClosed(t *testing.T, m Maker) {
	s := m.Open(t, t.TempDir())
	Put(t, s, Key(1), []byte("text"))
	testenv.Must(t, s.Close())
	_, appendErr := s.Append(Key(1), 0, []byte("text"))
	_, readErr := s.ReadAt(Key(1), make([]byte, 1), 0)
	for what, err := range map[string]error{
		"append": appendErr, "read": readErr, "sync": s.Sync(t.Context()),
		"complete": s.Complete(Key(2), 0, sha256.Sum256(nil)),
	} {
		if !errors.Is(err, store.ErrClosed) {
			t.Errorf("%s after close: %v", what, err)
		}
	}
	if err := s.Close(); err != nil {
		t.Errorf("close twice: %v", err)
	}
}
