package client

import (
	"errors"
	"strings"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/internal/protocol/statustext"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/reason"
)

// Reason returns why the cluster refused a call, one of the constants of package reason, or
// "" if err does not come from a node.
func Reason(err error) string {
	for _, d := range status.Convert(err).Details() {
		if info, ok := d.(*errdetails.ErrorInfo); ok && info.Domain == reason.Domain {
			return info.Reason
		}
	}
	return ""
}

// Message returns the text of err for a user, without gRPC's wrapping.
func Message(err error) string {
	if down, ok := errors.AsType[*UnavailableError](err); ok {
		return down.Error()
	}
	return withoutTransport(err, err.Error())
}

// withoutTransport removes gRPC's wrapping from an error's text. It keeps text that was added
// around the node's message, and handles each of several joined errors.
func withoutTransport(err error, text string) string {
	switch e := err.(type) {
	case interface{ GRPCStatus() *status.Status }:
		return strings.Replace(text, err.Error(), e.GRPCStatus().Message(), 1)
	case interface{ Unwrap() error }:
		return withoutTransport(e.Unwrap(), text)
	case interface{ Unwrap() []error }:
		for _, one := range e.Unwrap() {
			text = withoutTransport(one, text)
		}
	}
	return text
}

// Brief returns in a few words why a call did not reach its node. The caller adds the node's name.
func Brief(err error) string {
	if text := mtls.Explain(err); text != "" {
		return text
	}
	text := status.Convert(err).Message()
	if _, after, ok := strings.Cut(text, "desc = "); ok {
		text = strings.Trim(after, `"`)
	}
	if strings.Contains(text, "context deadline exceeded") {
		return statustext.NoAnswer + " in time"
	}
	text = strings.TrimPrefix(text, "transport: Error while dialing: ")
	if rest, ok := strings.CutPrefix(text, "dial tcp "); ok {
		if _, why, ok := strings.Cut(rest, ": "); ok {
			return why
		}
	}
	return text
}

// Refused reports whether the cluster refused the call: nothing happened, and the same call
// would be refused again.
func Refused(err error) bool {
	switch Reason(err) {
	case "", reason.NoLeader, reason.Empty, reason.Busy, reason.UnknownOutcome, reason.StoreBroken, reason.FilesAway:
		return false
	}
	return true
}

// newRefusal returns an error in the format of a node's refusal, for a call that the client refuses
// locally.
func newRefusal(code codes.Code, why, message string) error {
	refusal, err := status.New(code, message).WithDetails(&errdetails.ErrorInfo{Reason: why, Domain: reason.Domain})
	if err != nil {
		return err
	}
	return refusal.Err()
}
