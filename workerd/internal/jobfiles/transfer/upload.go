package transfer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/protocol/logtext"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/attempt/phase"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/logline"
)

// maxUploadFaults is how often an upload may fail although the cluster answers.
const maxUploadFaults = 5

// ErrLeaseEnded matches the error of an upload that the cluster has refused because the lease has ended.
var ErrLeaseEnded = errors.New("the lease has ended")

type leaseEndedError string

func (e leaseEndedError) Error() string { return string(e) }
func (e leaseEndedError) Unwrap() error { return ErrLeaseEnded }

// UploadArtifacts returns once the artifacts are durable. It waits for the cluster as long as ctx lasts, but returns
// an *outage.Error if the cluster's store for files stays broken, or if the upload stalls. A *jobfault.Failure
// is a refusal, such as a limit.
func (a *Attempt) UploadArtifacts(ctx context.Context, content *bundle.Packed, log io.Writer) (*pb.Bundle, error) {
	defer phase.Begin(ctx, phase.Uploading)()
	ctx, end := a.manager.stalls.WatchUpload(ctx)
	defer end()
	return a.uploadWithRetries(ctx, content, log)
}

// UploadLateArtifacts is UploadArtifacts for an attempt that has ended. ctx must come from
// StallWatch.WatchUpload, since a delivery may take several calls.
func (a *Attempt) UploadLateArtifacts(ctx context.Context, content *bundle.Packed) (*pb.Bundle, error) {
	return a.uploadWithRetries(ctx, content, io.Discard)
}

func (a *Attempt) uploadWithRetries(ctx context.Context, content *bundle.Packed, log io.Writer) (*pb.Bundle, error) {
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	wait := &storeWait{giveUp: giveUp, since: time.Now()}
	defer wait.stop()
	backoff := retry.Backoff{Min: 250 * time.Millisecond, Max: 5 * time.Second}
	for faults, hasTold := 0, false; ; {
		record, err := a.tryUpload(ctx, &pb.BeginUploadRequest{Kind: pb.BundleKind_BUNDLE_ARTIFACTS}, content, wait.noteProgress)
		wait.noteTry(err)
		switch why := client.Reason(err); {
		case err == nil:
			return record, nil
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case why == reason.Full || why == reason.Invalid:
			if rest, ok := strings.CutPrefix(client.Message(err), "store "); ok {
				return nil, jobfault.Failed("could not store %s", rest)
			}
			return nil, jobfault.Failed("the artifacts were not stored: %s", client.Message(err))
		case why == reason.Fenced:
			return nil, leaseEndedError("store the artifacts: " + client.Message(err))
		case !IsOutage(err):
			faults++
			if faults == maxUploadFaults || (client.Refused(err) && why != reason.Expired) {
				return nil, fmt.Errorf("store the artifacts: %s", client.Message(err))
			}
		case !hasTold:
			hasTold = true
			logline.Write(log, logtext.WaitingToStore+"the artifacts: %s", client.Message(err))
		}
		if err := retry.Sleep(ctx, backoff.Next()); err != nil {
			return nil, err
		}
	}
}

// UploadCache tries once to store a cache.
func (a *Attempt) UploadCache(ctx context.Context, name string, packed *bundle.Packed) error {
	ctx, end := a.manager.stalls.WatchUpload(ctx)
	defer end()
	_, err := a.tryUpload(ctx, &pb.BeginUploadRequest{Kind: pb.BundleKind_BUNDLE_CACHE, CacheName: name}, packed, nil)
	return err
}

// tryUpload tries once to store a bundle.
func (a *Attempt) tryUpload(
	ctx context.Context, req *pb.BeginUploadRequest, packed *bundle.Packed, progress func(sent, total int64),
) (record *pb.Bundle, err error) {
	req.Proof = a.grant.Proof
	err = a.manager.stalls.restartIfSlow(ctx, func(ctx context.Context) error {
		return a.WithCluster(electionTimeout, func(cluster Cluster) (err error) {
			record, err = cluster.UploadBundle(ctx, req, packed, progress)
			return err
		})
	})
	if err == nil {
		countBytes(a.manager.uploaded, record)
	}
	return record, err
}
