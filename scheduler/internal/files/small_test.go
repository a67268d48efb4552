package files

import (
	"testing"

	"github.com/weirbuild/weir/fsm/fsmtest"
	"github.com/weirbuild/weir/proto/pb"
)

func TestSmallPiecesAreCheckedBothWays(t *testing.T) {
	n := startNode(t, nil)
	record := &pb.Bundle{Id: fsmtest.BundleID("right"), Kind: sourceKind, Pool: "p", Client: "ci", Manifest: fsmtest.Manifest("right", 5)}
	id := n.apply(fsmtest.BeginBundle(record, nil, 0)).ID
	b, _ := n.Store.Copy(nil).Bundle(id)
	for _, pieces := range [][][]byte{nil, {[]byte("wrong")}, {[]byte("right"), nil}} {
		if n.storeSmallPieces(t.Context(), b, pieces) {
			t.Errorf("%q counts as stored", pieces)
		}
	}
	if !n.storeSmallPieces(t.Context(), b, [][]byte{[]byte("right")}) {
		t.Fatal("the right piece was not stored")
	}
	if got := n.addSmallPieces(t.Context(), b, b.Bundle).SmallPieces; string(got[0]) != "right" || b.SmallPieces != nil {
		t.Errorf("the reply has %q, and the state %q", got, b.SmallPieces)
	}
	n.writePiece(pieceID{b, 0}, "wrong")
	if got := n.addSmallPieces(t.Context(), b, b.Bundle).SmallPieces; got[0] != nil {
		t.Errorf("the reply has the damaged piece %q", got)
	}
}
