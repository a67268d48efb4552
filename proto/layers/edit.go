package layers

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"os"

	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/pb"
)

// An edit is a layer for a job that is already running. It does not go through the cluster's file
// store. The client writes it to a stream of the job's console, and waits for the worker's receipt
// before it writes the next edit.

// Edit describes the changes that one layer makes to the files of a running job.
type Edit struct {
	IsGit   bool
	SavedAt int64       // when the earliest change was saved, in nanoseconds by the client's clock
	Written []tree.File // sorted, with their parent directories; regular files have no digest yet
	Touched []tree.File // files with only a new time; just Name and Time are set
	Removed []string    // sorted by name
	Reader  *bundle.Reader

	IsCopied map[string]bool // the set of ids in pb.TreeEdit.Copied
}

// SendEdit writes a layer to a stream. It adds the layer's manifest to the header.
func SendEdit(to io.Writer, header *pb.TreeEdit, layer *bundle.Packed) error {
	header.Layer = layer.Manifest
	if _, err := protodelim.MarshalTo(to, header); err != nil {
		return err
	}
	for i := range layer.Manifest.Pieces {
		if _, err := io.Copy(to, layer.Piece(i)); err != nil {
			return err
		}
	}
	return nil
}

// SendWithoutLayer writes a TreeEdit message that has no layer, such as a request for changes.
func SendWithoutLayer(to io.Writer, message *pb.TreeEdit) error {
	_, err := protodelim.MarshalTo(to, message)
	return err
}

// ReceiveEdit reads the header of the next edit, and returns a reader for the layer's pieces, which
// the caller must read to the end. pieces is nil if the message has no layer.
func ReceiveEdit(from *bufio.Reader) (header *pb.TreeEdit, pieces io.Reader, err error) {
	header = &pb.TreeEdit{}
	if err := protodelim.UnmarshalFrom(from, header); err != nil {
		return nil, nil, err
	}
	if header.Delivered != nil || header.FetchesChanges || header.WrittenBack != nil {
		return header, nil, nil
	}
	if err := bundle.CheckManifest(header.Layer); err != nil {
		return nil, nil, err
	}
	return header, io.LimitReader(from, bundle.StoredBytes(header.Layer)), nil
}

// SendReceipt writes a receipt, which answers an edit or asks the client for edits. It calls Write
// only once, so that answers and requests can share a stream.
func SendReceipt(to io.Writer, receipt *pb.EditReceipt) error {
	var message bytes.Buffer
	if _, err := protodelim.MarshalTo(&message, receipt); err != nil {
		return err
	}
	_, err := to.Write(message.Bytes())
	return err
}

// SendChanges sends the client the packed files that a shell has changed: first the manifest, then
// each piece.
func SendChanges(ctx context.Context, to io.Writer, packed *bundle.Packed) error {
	if err := SendReceipt(to, &pb.EditReceipt{Changes: packed.Manifest}); err != nil {
		return err
	}
	for i := range packed.Manifest.Pieces {
		piece, err := packed.ReadPiece(ctx, i)
		if err != nil {
			return err
		}
		if err := SendReceipt(to, &pb.EditReceipt{Piece: piece}); err != nil {
			return err
		}
	}
	return nil
}

// ReceiveReceipt reads the next receipt, which either answers an edit or asks for edits.
func ReceiveReceipt(from *bufio.Reader) (*pb.EditReceipt, error) {
	receipt := &pb.EditReceipt{}
	return receipt, protodelim.UnmarshalOptions{MaxSize: maxListingBytes}.UnmarshalFrom(from, receipt)
}

// OpenEdit copies the pieces of an edit into an empty scratch file, and reads what it changes. The result is valid while
// that file is open.
func OpenEdit(ctx context.Context, header *pb.TreeEdit, pieces io.Reader, scratch *os.File) (*Edit, error) {
	if _, err := io.CopyN(scratch, pieces, bundle.StoredBytes(header.Layer)); err != nil {
		return nil, err
	}
	reader, err := OpenPieces(header.Layer, scratch)
	if err != nil {
		return nil, err
	}
	entries, err := reader.Entries(ctx)
	if err != nil {
		return nil, err
	}
	listing, err := readListing(ctx, reader)
	if err != nil {
		return nil, err
	}
	edit := &Edit{IsGit: header.IsGit, SavedAt: header.SavedNs, Reader: reader, IsCopied: map[string]bool{}}
	for _, id := range header.Copied {
		edit.IsCopied[string(id)] = true
	}
	for i := range entries {
		e := &entries[i]
		if e.Type == bundle.HardLink {
			return nil, fmt.Errorf("%q is a hard link, which a layer cannot have", e.Name)
		}
		if edit.speaksFor(e.Name) {
			edit.Written = append(edit.Written, FileOf(e))
		}
	}
	return edit, edit.addListing(listing)
}

// OpenPieces returns a reader for a bundle whose pieces are stored back to back in file.
func OpenPieces(manifest *pb.Manifest, file *os.File) (*bundle.Reader, error) {
	offsets := []int64{0}
	for i, piece := range manifest.Pieces {
		offsets = append(offsets, offsets[i]+piece.StoredBytes)
	}
	return bundle.NewReader(manifest, func(_ context.Context, i int) ([]byte, error) {
		stored := make([]byte, offsets[i+1]-offsets[i])
		_, err := file.ReadAt(stored, offsets[i])
		return stored, err
	})
}

func (e *Edit) speaksFor(name string) bool {
	return tree.IsInGit(name) == e.IsGit && name != ListingName
}

func (e *Edit) addListing(encoded []byte) error {
	listing := &pb.LayerListing{}
	if err := proto.Unmarshal(encoded, listing); err != nil {
		return err
	}
	if len(listing.Dated) != len(listing.TimeSteps) {
		return fmt.Errorf("the listing has %d times for %d files", len(listing.TimeSteps), len(listing.Dated))
	}
	for _, name := range listing.Removed {
		if e.speaksFor(string(name)) {
			e.Removed = append(e.Removed, string(name))
		}
	}
	var t int64
	for i, name := range listing.Dated {
		t += listing.TimeSteps[i]
		if f := tree.Find(e.Written, string(name)); f != nil {
			f.Time = t
		} else if e.speaksFor(string(name)) {
			e.Touched = append(e.Touched, tree.File{Name: string(name), Time: t})
		}
	}
	return nil
}
