package logstoretest

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/logpack"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
)

// testPut stores pieces of all kinds, each in one Put with pieces of other logs. Each piece must
// get its own result.
func testPut(t *testing.T, m Maker) {
	s := openStore(t, m)
	text := func(n uint64, size int) []byte { return Text(Key(n), size) }
	end := func(data []byte) *store.End {
		return &store.End{Bytes: int64(len(data)), Digest: sha256.Sum256(data)}
	}
	begun := text(1, 300)
	complete := text(2, 500)
	big := text(3, 3<<20)
	if _, err := s.Append(Key(1), 0, begun[:100]); err != nil {
		t.Fatal(err)
	}
	Put(t, s, Key(2), complete)
	for i, step := range []struct {
		piece store.Piece
		end   int64
		err   error
	}{
		{store.Piece{Key: Key(1), Offset: 50, Data: begun[50:200]}, 200, nil},
		{store.Piece{Key: Key(1), Offset: 200, Data: begun[200:], End: end(begun)}, 300, nil},
		{store.Piece{Key: Key(1), Offset: 0, Data: begun, End: end(begun)}, 300, nil},
		{store.Piece{Key: Key(2), Offset: 500, Data: []byte("more")}, 500, store.ErrComplete},
		{store.Piece{Key: Key(3), Offset: 0, Data: big, End: end(big)}, int64(len(big)), nil},
		{store.Piece{Key: Key(4), Offset: 1, Data: []byte("x")}, 0, store.ErrGap},
		{store.Piece{Key: Key(5), Offset: 0, Data: text(5, 70_000), End: end(text(5, 70_000))}, 70_000, nil},
		{store.Piece{Key: Key(6), Offset: 0, Data: text(6, 9), End: end(text(6, 8))}, 9, store.ErrMismatch},
		{store.Piece{Key: Key(7), Offset: 0, End: end(nil)}, 0, nil},
		{store.Piece{Key: Key(8), Offset: 0, Data: text(8, 10)}, 10, nil},
		{store.Piece{Key: Key(8), Offset: 10, Data: nil, End: end(text(8, 10))}, 10, nil},
	} {
		pieces := []store.Piece{
			{Key: Key(100), Offset: int64(i), Data: []byte{byte(i)}},
			step.piece,
			{Key: Key(uint64(101 + i)), Data: text(uint64(101+i), 40), End: end(text(uint64(101+i), 40))},
		}
		got := s.Put(pieces)
		if len(got) != 3 || got[0].Err != nil || got[2].Err != nil || got[0].End != int64(i+1) || got[2].End != 40 {
			t.Fatalf("step %d: its neighbours: %+v", i, got)
		}
		if got[1].End != step.end || !errors.Is(got[1].Err, step.err) || (step.err == nil) != (got[1].Err == nil) {
			t.Errorf("step %d: end %d, %v; want %d, %v", i, got[1].End, got[1].Err, step.end, step.err)
		}
		Want(t, s, Key(uint64(101+i)), pieces[2].Data)
	}
	Want(t, s, Key(1), begun)
	Want(t, s, Key(3), big)
	Want(t, s, Key(5), text(5, 70_000))
	for n, want := range map[uint64]bool{1: true, 2: true, 3: true, 5: true, 6: false, 7: true, 8: true, 100: false, 101: true} {
		if info, ok := s.Stat(Key(n)); !ok || info.Complete != want {
			t.Errorf("log %d: %+v, want complete %v", n, info, want)
		}
	}
	if _, ok := s.Stat(Key(4)); ok {
		t.Error("a refused piece made a log")
	}
	if n, d, err := s.Digest(Key(100)); err != nil || n != 11 || d != sha256.Sum256([]byte{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10}) {
		t.Errorf("digest of a growing log: %d bytes, %v, %v", n, d, err)
	}
}

// testPacked puts packed pieces. The log must read as the original text and take less space.
func testPacked(t *testing.T, m Maker) {
	dir := t.TempDir()
	s := m.Open(t, dir)
	text := bytes.Repeat(Text(Key(1), 500), 2000) // 1 MB
	digest := sha256.Sum256(text)
	cuts := []int{0, 100, 10_100, 150_000, 150_001, 400_000, 600_000, 800_000, len(text)}
	var packed int
	for i, from := range cuts[:len(cuts)-1] {
		to := cuts[i+1]
		p := store.Piece{Key: Key(1), Offset: int64(from), Data: text[from:to], Packed: logpack.Pack(text[from:to])}
		if p.Packed != nil {
			packed++
		}
		if to == len(text) {
			p.End = &store.End{Bytes: int64(to), Digest: digest}
		}
		if w := s.Put([]store.Piece{p}); w[0].Err != nil || w[0].End != int64(to) {
			t.Fatalf("%d to %d: end %d, %v", from, to, w[0].End, w[0].Err)
		}
	}
	half := text[:200_000]
	for i, p := range []store.Piece{
		{Key: Key(2), Data: half[:60_000], Packed: logpack.Pack(half[:60_000])},
		// overlaps stored bytes
		{Key: Key(2), Offset: 30_000, Data: half[30_000:90_000], Packed: logpack.Pack(half[30_000:90_000])},
		{Key: Key(2), Offset: 90_000, Data: half[90_000:]},
		{Key: Key(2), Offset: 0, Data: half[:60_000], Packed: logpack.Pack(half[:60_000])}, // already stored
	} {
		if w := s.Put([]store.Piece{p}); w[0].Err != nil {
			t.Fatalf("piece %d: %v", i, w[0].Err)
		}
	}
	for range 2 { // The second round runs after the store was reopened.
		Want(t, s, Key(1), text)
		Want(t, s, Key(2), half)
		if n := wantPacked(t, s, Key(1), text); n != packed {
			t.Errorf("%d packed pieces, want %d", n, packed)
		}
		if n := wantPacked(t, s, Key(2), half); n != 1 {
			t.Errorf("%d packed pieces of the second log, want 1", n)
		}
		part := make([]byte, 5000)
		for _, off := range []int64{0, 99, 9_999, 149_999, 222_222, 399_999} {
			if n, err := s.ReadAt(Key(1), part, off); err != nil || !bytes.Equal(part[:n], text[off:off+5000]) {
				t.Errorf("at %d: %d bytes, %v, or they differ", off, n, err)
			}
		}
		if n, d, err := s.Digest(Key(2)); err != nil || n != int64(len(half)) || d != sha256.Sum256(half) {
			t.Errorf("digest of %d bytes, %v", n, err)
		}
		if u := s.Usage(); u.LiveBytes > int64(len(text)/2+len(half)) {
			t.Errorf("%d bytes are kept of %d", u.LiveBytes, len(text)+len(half))
		}
		testenv.Must(t, s.Close())
		s = m.Open(t, dir)
	}
	testenv.Must(t, s.Close())
}

// testVoucher completes logs whose pieces have only packed data. If all pieces have the same
// Voucher, the store trusts the given digest. Otherwise the digest must match the bytes.
func testVoucher(t *testing.T, m Maker) {
	dir := t.TempDir()
	s := m.Open(t, dir)
	text := bytes.Repeat(Text(Key(1), 500), 800)
	cut := len(text) / 2
	right := store.Digest(sha256.Sum256(text))
	wrong := store.Digest{1}
	put := func(n, voucher uint64, from, to int, digest store.Digest) error {
		t.Helper()
		p := store.Piece{Key: Key(n), Offset: int64(from), Packed: logpack.Pack(text[from:to]), Voucher: voucher}
		if to == len(text) {
			p.End = &store.End{Bytes: int64(to), Digest: digest}
		}
		w := s.Put([]store.Piece{p})[0]
		if w.End != int64(to) {
			t.Errorf("log %d: the end is %d, want %d (%v)", n, w.End, to, w.Err)
		}
		return w.Err
	}
	for _, c := range []struct {
		what          string
		first, second uint64
		again         int // how many bytes the second piece repeats
		reopen        bool
		trusted       bool
	}{
		{what: "one voucher", first: 7, second: 7, trusted: true},
		{what: "one voucher that repeats itself", first: 7, second: 7, again: 99, trusted: true},
		{what: "two vouchers", first: 7, second: 8},
		{what: "nobody, then a voucher", first: 0, second: 7},
		{what: "a voucher, then nobody", first: 7, second: 0},
		{what: "a restart in between", first: 7, second: 7, reopen: true},
	} {
		for i, digest := range []store.Digest{wrong, right} {
			n := uint64(i + 1)
			if err := put(n, c.first, 0, cut, wrong); err != nil {
				t.Fatalf("%s: %v", c.what, err)
			}
			if c.reopen {
				testenv.Must(t, s.Close())
				s = m.Open(t, dir)
			}
			err := put(n, c.second, cut-c.again, len(text), digest)
			if complete := c.trusted || digest == right; (err == nil) != complete || (!complete && !errors.Is(err, store.ErrMismatch)) {
				t.Errorf("%s, digest %v: %v", c.what, digest, err)
			}
			Want(t, s, Key(n), text)
			testenv.Must(t, s.Drop(Key(n)))
		}
	}
}

// wantPacked checks and counts the packed pieces of a log.
func wantPacked(t testing.TB, s store.Store, k store.Key, text []byte) (pieces int) {
	t.Helper()
	for off := int64(0); off < int64(len(text)); {
		packed, n, err := s.PackedAt(k, off)
		if err != nil {
			t.Fatalf("log %v at %d: %v", k, off, err)
		}
		if packed == nil {
			off++
			continue
		}
		plain, err := logpack.Unpack(nil, packed)
		if err != nil || !bytes.Equal(plain, text[off:off+n]) {
			t.Fatalf("log %v at %d: a packed piece that is not the log's, %v", k, off, err)
		}
		pieces++
		off += n
	}
	return pieces
}
