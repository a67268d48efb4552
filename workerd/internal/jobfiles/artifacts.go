package jobfiles

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/weirbuild/weir/internal/protocol/logtext"
	"github.com/weirbuild/weir/internal/sys/syserr"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/attempt/phase"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/artifacts"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/jobtree"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/logline"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/transfer"
)

// Artifacts are the packed artifacts of an attempt. The caller must close them.
type Artifacts struct {
	*artifacts.Packed
	Bundle string // the id of the stored bundle, set by Upload if there was anything to store
	// Refusal is a *jobfault.Failure if the artifacts exceeded the pool's limits, so that only the
	// workspace changes that fit were packed.
	Refusal error

	attempt *Attempt
}

// PackArtifacts packs the files that the job's patterns match. All of the job's processes must have
// ended. A *jobfault.Failure says why the artifacts cannot be kept.
func (a *Attempt) PackArtifacts(ctx context.Context, from jobtree.Tree, disks *diskspace.Watch, secrets [][]byte) (*Artifacts, error) {
	defer phase.Begin(ctx, phase.Uploading)()
	request := a.describeArtifacts(from)
	request.Secrets = secrets
	request.AtClient = a.workspace.ListArtifactsAtClient(ctx)
	request.MarkedInputs = a.transfers.MarkedInputs()
	packed, err := artifacts.Pack(ctx, request)
	if syserr.IsDiskFull(err) && disks.MakeRoom(ctx, a.manager.store.Dir()) {
		packed, err = artifacts.Pack(ctx, request)
	}
	if err == nil {
		return &Artifacts{Packed: packed, attempt: a}, nil
	}
	_, isOverLimit := errors.AsType[*bundle.LimitError](err)
	err = a.transfers.ExplainLimit(err)
	if isOverLimit && request.Changes != nil {
		err = jobfault.Failed("they include the command's changes, which are over pool %s's --max-upload or --max-upload-files; "+
			"list in .gitignore what need not come back", a.grant.Proof.GetPool())
	}
	if syserr.IsDiskFull(err) {
		return nil, NoRoomForArtifacts(err)
	}
	if ctx.Err() != nil || transfer.IsMachineFault(err) {
		return nil, fmt.Errorf("pack the artifacts: %w", err)
	}
	refusal := jobfault.Failed("the artifacts were not stored: %v", err)
	if isOverLimit && request.Changes != nil {
		return a.salvageChanges(ctx, request, refusal)
	}
	return nil, refusal
}

func (a *Attempt) describeArtifacts(from jobtree.Tree) artifacts.Request {
	spec := a.grant.Spec
	r := artifacts.Request{
		Patterns: spec.GetArtifacts(), AreRequired: spec.GetRequireArtifacts(),
		Root: from.Root, Dir: from.Dir, Limits: a.grant.Limits(), Store: a.manager.store, Job: a.grant.Proof.GetJob(),
		CreateFile: a.createOfferFile,
	}
	if a.workspace.IsRescuingChanges() {
		r.Patterns = nil
		r.AreRequired = false
	} else if from.Foreign != nil {
		r.RemoveForeign = func(root *os.Root, s *bundle.Selection, lacksRequired bool) []string {
			return a.removeForeign(from, root, s, from.Foreign.HasFailed || lacksRequired)
		}
	}
	a.workspace.AddToArtifacts(&r)
	return r
}

// NoRoomForArtifacts returns the failure of a job whose artifacts have filled the worker's disk.
func NoRoomForArtifacts(cause error) error {
	return &NoRoomError{jobfault.Failed("the artifacts were not stored: the worker's disk has no room for a copy of them (%v); "+
		"select fewer files, or use a worker with more free space", cause)}
}

// NoRoomError marks the failure from NoRoomForArtifacts. It adds nothing to the message.
type NoRoomError struct{ failure error }

func (e *NoRoomError) Error() string { return e.failure.Error() }
func (e *NoRoomError) Unwrap() error { return e.failure }

// Upload stores the artifacts, if there are any; see transfer.Attempt.UploadArtifacts.
func (art *Artifacts) Upload(ctx context.Context, log io.Writer) error {
	if art.Content == nil {
		if len(art.attempt.grant.Spec.GetArtifacts()) > 0 && len(art.Notes) == 0 { // a note has said why
			logline.Write(log, logtext.NoArtifacts)
		}
		return nil
	}
	record, err := art.attempt.transfers.UploadArtifacts(ctx, art.Content, log)
	if err != nil {
		return err
	}
	art.Bundle = record.GetId()
	logline.Write(log, logtext.StoredArtifacts+"%s", logline.DescribeSize(art.Files, art.Content.Manifest.GetBytes()))
	return nil
}
