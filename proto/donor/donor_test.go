package donor

import (
	"context"
	"errors"
	"io"
	"os"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/pb"
)

func TestFalseRecipeGivesNoOtherContent(t *testing.T) {
	newFile := func() *os.File {
		file, err := os.Create(t.TempDir() + "/packed")
		testenv.Must(t, err)
		t.Cleanup(func() { file.Close() })
		return file
	}
	var selection bundle.Selection
	selection.AddFile("a", []byte("content"))
	layer, err := bundle.Pack(t.Context(), nil, &selection, newFile(), bundle.PackOptions{})
	testenv.Must(t, err)
	file := newFile()
	d, err := Pack(t.Context(), layer, []int{0, 1}, file)
	testenv.Must(t, err)
	read := func(named *pb.Donor, to io.Writer) error {
		fetch := func(ctx context.Context, p Piece) ([]byte, error) {
			return bundle.NewPacked(d.Manifest, file).ReadPiece(ctx, p.Number)
		}
		l, err := OpenLayer(&pb.Recipe{Layer: layer.Manifest, Donors: []*pb.Donor{named}}, map[string]*pb.Manifest{bundle.Digest(d.Manifest): d.Manifest}, fetch)
		if err != nil {
			return err
		}
		return l.ReadFiles(t.Context(), func(string) bool { return true }, func(_ *bundle.Entry, content io.Reader) error {
			_, err := io.Copy(to, content)
			return err
		})
	}
	var content strings.Builder
	if err := read(d, &content); err != nil || content.String() != "content" {
		t.Fatalf("the true recipe gives %q, %v", &content, err)
	}
	for name, falsify := range map[string]func(*pb.Donor){
		"offset":     func(d *pb.Donor) { d.Places[0].Offset++ },
		"far offset": func(d *pb.Donor) { d.Places[0].Offset = 1 << 31 },
		"piece":      func(d *pb.Donor) { d.Places[0].Piece = 1 },
		"chunk":      func(d *pb.Donor) { d.Places[0].Chunk = 2 },
		"donor":      func(d *pb.Donor) { d.Manifest = nil },
	} {
		forged := proto.CloneOf(d)
		falsify(forged)
		if err := read(forged, io.Discard); !errors.Is(err, bundle.ErrDamaged) {
			t.Errorf("with a false %s: %v", name, err)
		}
	}
}

func TestChunksEndAtAFalseLength(t *testing.T) {
	found := ""
	for _, chunk := range Chunks([]byte("\x00\x00\x00\x01a\xff\xff\xff\xffb")) {
		found += string(chunk)
	}
	if found != "a" {
		t.Errorf("found %q", found)
	}
}
