package jobfiles

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/internal/syserr"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/workerd/internal/artifacts"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
	"github.com/weirbuild/weir/workerd/internal/phase"
)

// maxUploadFaults is how often an upload may fail although the cluster answers.
const maxUploadFaults = 5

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
func (a *Attempt) PackArtifacts(ctx context.Context, from Tree, disks *diskspace.Watch) (*Artifacts, error) {
	defer phase.Begin(ctx, phase.Uploading)()
	request := a.describeArtifacts(from)
	packed, err := artifacts.Pack(ctx, request)
	if syserr.IsDiskFull(err) && disks.MakeRoom(ctx, a.manager.cfg.Dir) {
		packed, err = artifacts.Pack(ctx, request)
	}
	if err == nil {
		return &Artifacts{Packed: packed, attempt: a}, nil
	}
	_, isOverLimit := errors.AsType[*bundle.LimitError](err)
	err = a.explainLimit(err)
	if syserr.IsDiskFull(err) {
		return nil, NoRoomForArtifacts(err)
	}
	if ctx.Err() != nil || isMachineFault(err) {
		return nil, fmt.Errorf("pack the artifacts: %w", err)
	}
	refusal := newFailure("the artifacts were not stored: %v", err)
	if isOverLimit && request.Changes != nil {
		return a.salvageChanges(ctx, request, refusal)
	}
	return nil, refusal
}

func (a *Attempt) describeArtifacts(from Tree) artifacts.Request {
	spec := a.grant.Spec
	r := artifacts.Request{
		Patterns: spec.GetArtifacts(), AreRequired: spec.GetRequireArtifacts(),
		Root: from.Root, Dir: from.Dir, Limits: a.limits(), Store: a.manager.store,
	}
	if a.IsRescuingChanges() {
		r.Patterns, r.AreRequired = nil, false
	} else if from.Foreign != nil {
		r.RemoveForeign = func(root *os.Root, s *bundle.Selection, lacksRequired bool) []string {
			return a.removeForeign(from, root, s, from.Foreign.HasFailed || lacksRequired)
		}
	}
	if a.workspace != nil {
		r.StartInWorkspace = a.workspace.startedAt
	}
	if a.HasChanges() {
		w := a.workspace
		r.Changes = &artifacts.Changes{Changes: w.changes, Root: w.Dir, Checkout: w.dirName, IsWithheld: w.isWithheld}
	}
	return r
}

// HasChanges reports whether changes of the workspace go back to the client, with the artifacts.
func (a *Attempt) HasChanges() bool { return a.workspace != nil && a.workspace.changes != nil }

// IsRescuingChanges reports whether the job was cancelled or killed, and stores nothing but its changes.
func (a *Attempt) IsRescuingChanges() bool {
	return a != nil && a.HasChanges() && a.workspace.isRescued
}

// NoRoomForArtifacts returns the failure of a job whose artifacts have filled the worker's disk.
func NoRoomForArtifacts(cause error) error {
	return &NoRoomError{newFailure("the artifacts were not stored: the worker's disk has no room for a copy of them (%v); "+
		"select fewer files, or use a worker with more free space", cause)}
}

// NoRoomError marks the failure from NoRoomForArtifacts. It adds nothing to the message.
type NoRoomError struct{ failure error }

func (e *NoRoomError) Error() string { return e.failure.Error() }
func (e *NoRoomError) Unwrap() error { return e.failure }

// Upload returns once the artifacts are durable. It waits for the cluster as long as ctx lasts, but returns
// an *outage.Error if the cluster's store for files stays broken. A *jobfault.Failure
// is a refusal, such as a limit.
func (x *Artifacts) Upload(ctx context.Context, log io.Writer) error {
	if x.Content == nil {
		if len(x.attempt.grant.Spec.GetArtifacts()) > 0 {
			writeLine(log, "No artifacts were stored")
		}
		return nil
	}
	defer phase.Begin(ctx, phase.Uploading)()
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	wait := &storeWait{giveUp: giveUp, since: time.Now()}
	defer wait.stop()
	backoff := retry.Backoff{Min: 250 * time.Millisecond, Max: 5 * time.Second}
	for faults, hasTold := 0, false; ; {
		record, err := x.attempt.uploadBundle(ctx, &pb.BeginUploadRequest{Kind: pb.BundleKind_BUNDLE_ARTIFACTS}, x.Content, wait.noteProgress)
		wait.noteTry(err)
		switch why := client.Reason(err); {
		case err == nil:
			x.Bundle = record.GetId()
			writeLine(log, "Stored the artifacts: %s", describeSize(x.Files, x.Content.Manifest.GetBytes()))
			return nil
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case why == reason.Full || why == reason.Invalid:
			if rest, ok := strings.CutPrefix(client.Message(err), "store "); ok {
				return newFailure("could not store %s", rest)
			}
			return newFailure("the artifacts were not stored: %s", client.Message(err))
		case !isOutage(err):
			faults++
			if faults == maxUploadFaults || (client.Refused(err) && why != reason.Expired) {
				return fmt.Errorf("store the artifacts: %s", client.Message(err))
			}
		case !hasTold:
			hasTold = true
			writeLine(log, "Waiting for the cluster to store the artifacts: %s", client.Message(err))
		}
		if err := retry.Sleep(ctx, backoff.Next()); err != nil {
			return err
		}
	}
}

func (a *Attempt) uploadBundle(
	ctx context.Context, req *pb.BeginUploadRequest, packed *bundle.Packed, progress func(sent, total int64),
) (record *pb.Bundle, err error) {
	req.Proof = a.grant.Proof
	err = a.manager.withCluster(electionTimeout, func(cluster Cluster) (err error) {
		if record, err = cluster.UploadBundle(ctx, req, packed, progress); err == nil {
			countBytes(a.manager.metrics.uploaded, record)
		}
		return err
	})
	return record, err
}
