package files

import (
	"os"
	"slices"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/fsm/fsmtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// A slow check has seen a piece. The piece is then dropped, and a second check notices that. The slow check
// ends last, and its outdated result must not be remembered.
func TestOvertakenCheckDoesNotHideDroppedPiece(t *testing.T) {
	manifest := &pb.Manifest{Pieces: []*pb.Piece{{StoredBytes: 1}, {StoredBytes: 1}}}
	b := &fsm.Bundle{Bundle: &pb.Bundle{Id: fsmtest.BundleID("b"), Manifest: manifest}}
	d := newDisk(t.TempDir(), func() string { return "cluster" })
	testenv.Must(t, d.makeDir())
	for number := range uint32(2) {
		testenv.Must(t, os.WriteFile(d.path(pieceID{b, number}), []byte("x"), 0o600))
	}

	// A check asks for the cluster's name before it looks at each piece.
	calls := 0
	d.cluster = func() string {
		calls++
		if calls == 2 {
			testenv.Must(t, d.dropPiece(pieceID{b, 0}))
			_, err := d.findMissing(t.Context(), b)
			testenv.Must(t, err)
		}
		return "cluster"
	}
	if missing, err := d.findMissing(t.Context(), b); err != nil || len(missing) > 0 {
		t.Fatalf("the slow check was not overtaken: it misses %v, %v", missing, err)
	}

	if missing, err := d.recallMissing(t.Context(), b); err != nil || !slices.Equal(missing, []uint32{0}) {
		t.Errorf("the missing pieces are %v, want piece 0: %v", missing, err)
	}
}
