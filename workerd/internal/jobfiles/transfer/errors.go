package transfer

import (
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/internal/sys/syserr"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
)

// IsOutage reports whether a call has failed because the cluster did not answer.
func IsOutage(err error) bool {
	_, isDown := errors.AsType[*client.UnavailableError](err)
	code := status.Code(err)
	return isDown || code == codes.Unavailable || code == codes.DeadlineExceeded
}

// IsFromCluster reports whether an error comes from a call to the cluster, and not from local
// files.
func IsFromCluster(err error) bool {
	_, hasStatus := status.FromError(err)
	return hasStatus || IsOutage(err)
}

// ExplainLimit adds to an error about a limit the setting that it comes from.
func (a *Attempt) ExplainLimit(err error) error {
	limit, ok := errors.AsType[*bundle.LimitError](err)
	pool := a.grant.Proof.GetPool()
	switch {
	case ok && limit.Limit == bundle.LimitBytes:
		return jobfault.Failed("they are over pool %s's limit of %s; select fewer files, or ask an operator to raise --max-upload",
			pool, bytesize.Rounded(limit.Max))
	case ok && limit.Limit == bundle.LimitFiles:
		return jobfault.Failed("they are over pool %s's limit of %d files; "+
			"select fewer files, or ask an operator to raise --max-upload-files", pool, limit.Max)
	}
	return err
}

// IsMachineFault reports whether an error about files would not happen on another worker.
func IsMachineFault(err error) bool { return syserr.IsExhausted(err) }
