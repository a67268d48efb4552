package bundle

import (
	"io"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/pb"
)

// The artifacts of a CI step and its changes are stored together, but are two bundles: see pb.Manifest.Changes.
// No piece has bytes of both, so the cluster can give a reader one without the other.

// SplitChanges returns the manifests of the two bundles that m describes. changes is nil if m has none. Piece i of
// changes is piece len(artifacts.Pieces)+i of m.
func SplitChanges(m *pb.Manifest) (artifacts, changes *pb.Manifest) {
	part := m.GetChanges()
	if part == nil {
		return m, nil
	}
	first := len(m.Pieces) - int(min(int64(part.Pieces), int64(len(m.Pieces))))
	artifacts = proto.CloneOf(m)
	changes = &pb.Manifest{Pieces: artifacts.Pieces[first:], IndexPieces: part.IndexPieces, Files: part.Files, Bytes: part.Bytes}
	artifacts.Pieces = artifacts.Pieces[:first:first]
	artifacts.Changes = nil
	return artifacts, changes
}

// WithChanges copies the pieces of changes into p's file, behind p's own, and returns both as one. p stays valid.
func (p *Packed) WithChanges(changes *Packed) (*Packed, error) {
	own := changes.Manifest
	end := io.NewOffsetWriter(p.file, StoredBytes(p.Manifest))
	if _, err := io.Copy(end, io.NewSectionReader(changes.file, 0, StoredBytes(own))); err != nil {
		return nil, err
	}
	both := proto.CloneOf(p.Manifest)
	both.Pieces = append(both.Pieces, own.Pieces...)
	both.Changes = &pb.ManifestPart{Pieces: uint32(len(own.Pieces)), IndexPieces: own.IndexPieces, Files: own.Files, Bytes: own.Bytes}
	return NewPacked(both, p.file), nil
}
