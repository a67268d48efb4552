package logstoretest

import (
	"bytes"
	"crypto/sha256"
	"io"
	"math/rand/v2"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
)

// Key returns the key of a job's first attempt.
func Key(job uint64) store.Key { return store.Key{Job: job, Attempt: 1} }

// Text returns n bytes that differ between logs and between positions.
func Text(k store.Key, n int) []byte {
	r := rand.New(rand.NewPCG(k.Job, uint64(k.Attempt)))
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(r.Uint32())
	}
	return b
}

// Put appends a whole log and completes it.
func Put(t testing.TB, s store.Store, k store.Key, text []byte) {
	t.Helper()
	if _, err := s.Append(k, 0, text); err != nil {
		t.Fatal(err)
	}
	testenv.Must(t, s.Complete(k, int64(len(text)), sha256.Sum256(text)))
}

// Sync makes everything durable.
func Sync(t testing.TB, s store.Store) {
	t.Helper()
	testenv.Must(t, s.Sync(t.Context()))
}

// Read returns a whole log as it is now.
func Read(s store.Store, k store.Key) ([]byte, error) {
	info, ok := s.Stat(k)
	if !ok {
		return nil, store.ErrNotFound
	}
	b := make([]byte, info.Size+1)
	n, err := s.ReadAt(k, b, 0)
	if err == io.EOF {
		err = nil
	}
	return b[:n], err
}

// Want fails unless a log reads as text, whole and in pieces.
func Want(t testing.TB, s store.Store, k store.Key, text []byte) {
	t.Helper()
	have, err := Read(s, k)
	if err != nil {
		t.Fatalf("log %v: %v", k, err)
	}
	if !bytes.Equal(have, text) {
		t.Fatalf("log %v: has %d bytes, want %d, or they differ", k, len(have), len(text))
	}
	part := make([]byte, min(len(text), 1000))
	at := int64(len(text) - len(part))
	if _, err := s.ReadAt(k, part, at); err != nil || !bytes.Equal(part, text[at:]) {
		t.Fatalf("log %v: its last %d bytes differ, or %v", k, len(part), err)
	}
}
