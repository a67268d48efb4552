package files

import (
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/scheduler/internal/auth"
)

// The last pieces of a CI step's artifacts are its changes; see pb.Manifest.Changes. Nobody has chosen those files
// for publication, so other readers of the job get a record that lacks them, and none of their pieces.

// mayReadChanges reports whether the caller, who may read a bundle of artifacts, may also read the changes in it.
func (c caller) mayReadChanges(b *fsm.Bundle) bool {
	isOwn := c.Kind == auth.Submit && c.CoversJob(fsm.JobID(b.Job), b.Client, b.Pool)
	return isOwn || c.Kind == auth.Admin || c.Kind == auth.Node
}

// checkPiece refuses a piece of changes that the caller may not read.
func (c caller) checkPiece(p pieceID) error {
	m := p.bundle.Manifest
	isOfChanges := int64(p.number) >= int64(len(m.Pieces))-int64(m.Changes.GetPieces())
	if isOfChanges && !c.mayReadChanges(p.bundle) {
		return refusal(reason.Denied, "only client %s and admins may read the changes of job %d", p.bundle.Client, p.bundle.Job)
	}
	return nil
}

// hideChanges returns a bundle's record without the changes of a CI step.
func hideChanges(record *pb.Bundle) *pb.Bundle {
	artifacts, changes := bundle.SplitChanges(record.Manifest)
	if changes == nil {
		return record
	}
	record = proto.CloneOf(record)
	record.Manifest = artifacts
	return record
}
