package files

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/s3/s3test"
	"github.com/weirbuild/weir/internal/testenv"
)

func TestSweepNeedsTwoConfirmedRounds(t *testing.T) {
	n := startNode(t, nil)
	known, unknown, late := n.storeSource("known").bundle.Id, unknownPiece("unknown").bundle.Id, unknownPiece("late").bundle.Id
	var last suspects
	wantUnwanted := func(ctx context.Context, want ...string) {
		t.Helper()
		if got := n.findUnwanted(ctx, slices.Values([]string{known, unknown, late}), &last); !slices.Equal(got, want) {
			t.Fatalf("got %v, want %v", got, want)
		}
	}
	wantUnwanted(t.Context())
	n.storeSource("late") // its record arrives between two sweeps
	wantUnwanted(t.Context(), unknown)

	unconfirmed, cancel := context.WithCancel(t.Context())
	cancel()
	wantUnwanted(unconfirmed)
	wantUnwanted(t.Context())
	wantUnwanted(t.Context(), unknown)
}

func TestSweepDeletesOnlyItsOwnFiles(t *testing.T) {
	n := startNode(t, nil)
	known, unknown := n.storeSource("known"), unknownPiece("unknown")
	n.writePiece(unknown, "1")
	kept := []string{n.disk.path(known), n.disk.pathIn("other", unknown), filepath.Join(n.disk.dir(), "notes"), filepath.Join(n.disk.dir(), "incoming-1")}
	abandoned := filepath.Join(n.disk.dir(), "incoming-2")
	for _, path := range append(slices.Clone(kept[1:]), abandoned) {
		testenv.Must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		testenv.Must(t, os.WriteFile(path, nil, 0o600))
	}
	n.disk.openedAt = time.Now().Add(-time.Hour)
	testenv.Must(t, os.Chtimes(abandoned, time.Time{}, time.Now().Add(-2*spoolTimeout)))
	n.runInBackground(n.sweepDisk)
	testenv.WaitUntil(t, "the deletion", func() bool { return !n.hasFile(unknown) })
	for _, path := range append(kept, abandoned) {
		if _, err := os.Stat(path); (err != nil) != (path == abandoned) {
			t.Errorf("%s: %v", path, err)
		}
	}
}

func TestSweepDeletesOnlyItsOwnObjects(t *testing.T) {
	n := startNode(t, new(s3test.Fake))
	known, unknown := n.storeSource("known"), unknownPiece("unknown")
	want := []string{n.bucket.key(known), n.bucket.keyIn("other", unknown.bundle.Id, 0), n.bucket.key(unknown) + ".notes"}
	for _, key := range append(slices.Clone(want[1:]), n.bucket.key(unknown)) {
		n.fake.SetObject(key, []byte("1"))
	}
	var last suspects
	for range 2 {
		testenv.Must(t, n.sweepBucket(t.Context(), &last))
	}
	slices.Sort(want)
	if !slices.Equal(n.fake.Keys(), want) {
		t.Errorf("the bucket has %q, want %q", n.fake.Keys(), want)
	}
}
