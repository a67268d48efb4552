package offers

import (
	"crypto/sha256"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/pb"
)

func writeTestOffer(t *testing.T) (*Dir, *Offer) {
	const piece = "the only piece"
	dir, sum := NewDir(filepath.Join(t.TempDir(), "files", "artifacts")), sha256.Sum256([]byte(piece))
	file, err := dir.CreateFile(7)
	testenv.Must(t, err)
	_, err = file.WriteString(piece)
	testenv.Must(t, err)
	testenv.Must(t, file.Close())
	o := &Offer{
		Cluster: "c", Job: 3, Lease: 7, IsDeployment: true,
		Manifest: &pb.Manifest{Pieces: []*pb.Piece{{Sha256: sum[:], StoredBytes: int64(len(piece))}}, SecretInReports: true},
		Exit:     &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_FAILED, ExitCode: 2},
		Result:   &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_FAILED, Message: "an earlier text, which is longer than the last"},
	}
	testenv.Must(t, dir.WriteOffer(o))
	o.Result.Message = "last"
	testenv.Must(t, dir.WriteOffer(o))
	return dir, o
}

func readAndCheck(t *testing.T, dir *Dir) (*Offer, error) {
	o, err := dir.ReadOffer(7)
	if err != nil {
		return nil, err
	}
	return o, dir.UsePieces(t.Context(), o, func(*bundle.Packed) error { return nil })
}

func TestOfferIsReadAsItWasLastWritten(t *testing.T) {
	dir, want := writeTestOffer(t)
	testenv.Must(t, os.WriteFile(filepath.Join(dir.path, "notes"), nil, 0o600))
	if leases, err := dir.ListLeases(); err != nil || !slices.Equal(leases, []uint64{7}) {
		t.Errorf("the leases are %v: %v", leases, err)
	}
	got, err := readAndCheck(t, dir)
	testenv.Must(t, err)
	hasSameMessages := proto.Equal(got.Manifest, want.Manifest) && proto.Equal(got.Exit, want.Exit) && proto.Equal(got.Result, want.Result)
	if !hasSameMessages || got.Cluster != want.Cluster || got.Job != want.Job || !got.IsDeployment {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestOfferWithAnyDamageIsRefused(t *testing.T) {
	dir, _ := writeTestOffer(t)
	whole, err := os.ReadFile(dir.pathOf(7))
	testenv.Must(t, err)
	for i := range whole {
		flipped := slices.Clone(whole)
		flipped[i] ^= 1
		for _, damaged := range [][]byte{whole[:i], flipped} {
			testenv.Must(t, os.WriteFile(dir.pathOf(7), damaged, 0o600))
			if _, err := readAndCheck(t, dir); err == nil {
				t.Fatalf("damage at byte %d of %d is not noticed", i, len(damaged))
			}
		}
	}
}
