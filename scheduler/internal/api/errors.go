package api

import (
	"context"
	"errors"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/leader"
)

// reasonCodes maps each reason to its gRPC code.
var reasonCodes = map[string]codes.Code{
	reason.NotFound:        codes.NotFound,
	reason.Expired:         codes.NotFound,
	reason.Conflict:        codes.AlreadyExists,
	reason.Fenced:          codes.Aborted,
	reason.Full:            codes.ResourceExhausted,
	reason.Invalid:         codes.InvalidArgument,
	reason.TooOld:          codes.FailedPrecondition,
	reason.Refused:         codes.FailedPrecondition,
	reason.Unauthenticated: codes.Unauthenticated,
	reason.Denied:          codes.PermissionDenied,
	reason.NoLeader:        codes.Unavailable,
	reason.Empty:           codes.Unavailable,
	reason.Busy:            codes.Unavailable,
	reason.StoreBroken:     codes.Unavailable,
	reason.FilesAway:       codes.Unavailable,
	reason.Interrupted:     codes.Unavailable,
	reason.UnknownOutcome:  codes.Unavailable,
	reason.WrongCluster:    codes.FailedPrecondition,
	reason.Upgrade:         codes.FailedPrecondition,
}

// reasonsBelow maps errors of the lower layers to reasons; the first match wins. ErrUnknownOutcome
// comes first because it wraps its cause, and the cause alone could wrongly suggest that nothing
// happened.
var reasonsBelow = []struct {
	err    error
	reason string
}{
	{raftnode.ErrUnknownOutcome, reason.UnknownOutcome},
	{raftnode.ErrNotLeader, reason.NoLeader},
	{raftnode.ErrClosed, reason.NoLeader},
	{raftnode.ErrBusy, reason.Busy},
	{leader.ErrInterrupted, reason.Interrupted},
	{raftnode.ErrTooLarge, reason.Invalid},
	{raftnode.ErrRefused, reason.Refused},
	{raftnode.ErrNoMember, reason.NotFound},
	{raftnode.ErrWrongCluster, reason.WrongCluster},
}

// reasonFor returns the reason of an error, or "" if it has none.
func reasonFor(err error) string {
	if r, ok := errors.AsType[*fsm.Refusal](err); ok {
		return string(r.Kind)
	}
	for _, r := range reasonsBelow {
		if errors.Is(err, r.err) {
			return r.reason
		}
	}
	if s, ok := status.FromError(err); ok {
		for _, d := range s.Details() {
			if info, ok := d.(*errdetails.ErrorInfo); ok && info.Domain == reason.Domain {
				return info.Reason
			}
		}
	}
	return ""
}

// Status converts err to a gRPC status error. It is the only place that maps errors to gRPC codes.
func Status(err error) error {
	if err == nil {
		return nil
	}
	if s, ok := status.FromError(err); ok && s.Code() != codes.Unknown {
		return s.Err()
	}
	name := reasonFor(err)
	if code, ok := reasonCodes[name]; ok {
		return withReason(code, name, err.Error())
	}
	switch {
	case errors.Is(err, context.Canceled):
		return status.Error(codes.Canceled, err.Error())
	case errors.Is(err, context.DeadlineExceeded):
		return status.Error(codes.DeadlineExceeded, err.Error())
	default:
		return status.Error(codes.Internal, err.Error())
	}
}

func withReason(code codes.Code, name, message string) error {
	s := status.New(code, message)
	detailed, err := s.WithDetails(&errdetails.ErrorInfo{Reason: name, Domain: reason.Domain})
	if err != nil { // WithDetails fails only for codes.OK
		return s.Err()
	}
	return detailed.Err()
}

// mayRepeat reports whether a call that ended with err has certainly changed nothing, so that
// it can be sent to another leader.
func mayRepeat(err error) bool {
	why := reasonFor(err)
	return why == reason.NoLeader || why == reason.Empty
}
