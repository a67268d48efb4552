package workspaces

import (
	"context"
	"io"
	"time"

	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/dirsync"
)

// reportTimeout is how long the packing of artifacts waits for the client's report.
const reportTimeout = 10 * time.Second

// mayLeaveOutArtifacts reports whether the job has artifacts in a workspace, and the cluster would remember that some
// are missing. Otherwise another job could take them as its input.
func (a *Attempt) mayLeaveOutArtifacts() bool {
	return a.HasWorkspace() && len(a.grant.Spec.GetArtifacts()) > 0 && a.grant.Files.GetCountsLeftOut()
}

// readReport keeps the client's report for ListArtifactsAtClient.
func (a *Attempt) readReport(ctx context.Context, upload *layers.Tree) (err error) {
	if a.mayLeaveOutArtifacts() {
		a.report, err = dirsync.ReadReport(ctx, upload)
	}
	return err
}

// ListArtifactsAtClient returns layers.Report.Artifacts, or nil if the job must store all of its artifacts.
func (a *Attempt) ListArtifactsAtClient(ctx context.Context) map[uint64][]string {
	if !a.mayLeaveOutArtifacts() || a.IsRescuingChanges() {
		return nil
	}
	if a.report == nil { // a command that has joined another's workspace has not needed its own upload
		ctx, cancel := context.WithTimeout(ctx, reportTimeout)
		defer cancel()
		err := a.transfers.ReadLayers(ctx, io.Discard, func(ctx context.Context, upload *layers.Tree) (isWhole bool, err error) {
			return false, a.readReport(ctx, upload)
		})
		if err != nil {
			a.manager.log.Debug("storing all artifacts, since the client's report cannot be read", "job", a.Job(), "error", err)
			return nil
		}
	}
	return a.report.Artifacts
}
