package jobfiles

import (
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/internal/syserr"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/workerd/internal/jobfault"
)

func newFailure(format string, args ...any) error { return jobfault.Failed(format, args...) }

// isOutage reports whether a call has failed because the cluster did not answer.
func isOutage(err error) bool {
	_, isDown := errors.AsType[*client.UnavailableError](err)
	code := status.Code(err)
	return isDown || code == codes.Unavailable || code == codes.DeadlineExceeded
}

// isFromCluster reports whether an error comes from a call to the cluster, and not from local
// files.
func isFromCluster(err error) bool {
	_, hasStatus := status.FromError(err)
	return hasStatus || isOutage(err)
}

// explainLimit adds to an error about a limit the setting that it comes from.
func (a *Attempt) explainLimit(err error) error {
	limit, ok := errors.AsType[*bundle.LimitError](err)
	pool := a.grant.Proof.GetPool()
	switch {
	case ok && a.HasChanges():
		return newFailure(
			"they include the command's changes, which are over pool %s's --max-upload or --max-upload-files; "+
				"list in .gitignore what need not come back", pool)
	case ok && limit.Limit == bundle.LimitBytes:
		return newFailure("they are over pool %s's limit of %s; select fewer files, or ask an operator to raise --max-upload",
			pool, bytesize.Rounded(limit.Max))
	case ok && limit.Limit == bundle.LimitFiles:
		return newFailure("they are over pool %s's limit of %d files; select fewer files, or ask an operator to raise --max-upload-files", pool, limit.Max)
	}
	return err
}

// describeSize says how much a bundle holds.
func describeSize(files, bytes int64) string {
	if files == 1 {
		return "1 file, " + bytesize.Rounded(bytes)
	}
	return fmt.Sprintf("%d files, %s", files, bytesize.Rounded(bytes))
}

// isMachineFault reports whether an error about files would not happen on another worker.
func isMachineFault(err error) bool { return syserr.IsExhausted(err) }
