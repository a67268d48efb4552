package files

import (
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/auth"
)

func TestOnlyOwnClientAndAdminsGetPiecesOfChanges(t *testing.T) {
	m := &pb.Manifest{Pieces: make([]*pb.Piece, 4), IndexPieces: 1, Changes: &pb.ManifestPart{Pieces: 2, IndexPieces: 1}}
	b := &fsm.Bundle{Bundle: &pb.Bundle{Kind: artifactsKind, Job: 7, Client: "ci", Pool: "p", Manifest: m}}
	pools := []string{"p"}
	for name, c := range map[string]struct {
		id   auth.Identity
		want bool
	}{
		"its client":               {auth.Identity{Kind: auth.Submit, Client: "ci", Pools: pools}, true},
		"an admin":                 {auth.Identity{Kind: auth.Admin}, true},
		"a node":                   {auth.Identity{Kind: auth.Node}, true},
		"another client":           {auth.Identity{Kind: auth.Submit, Client: "ada", Pools: pools}, false},
		"a later client, named ci": {auth.Identity{Kind: auth.Submit, Client: "ci", Pools: pools, FirstJob: 8}, false},
		"an operator":              {auth.Identity{Kind: auth.Operator}, false},
		"a reader":                 {auth.Identity{Kind: auth.Read}, false},
		"a worker":                 {auth.Identity{Kind: auth.Worker, Pools: pools}, false},
	} {
		for number := range uint32(len(m.Pieces)) {
			err := caller{Identity: c.id}.checkPiece(pieceID{b, number})
			if isAllowed := c.want || number < 2; (err == nil) != isAllowed {
				t.Errorf("%s asks for piece %d: %v", name, number, err)
			}
		}
	}
}
