package cmdenv

import (
	"context"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// The exit codes of every command.
const (
	ExitOK          = 0
	ExitBuildFailed = 1   // the build failed or exceeded its time limit
	ExitUsage       = 2   // the command line, or a file it names, is invalid
	ExitUnreachable = 3   // no node, or no quorum, answered in time
	ExitRefused     = 4   // the cluster refused the request
	ExitCancelled   = 5   // the build was cancelled
	ExitLost        = 6   // the worker was lost in every attempt
	ExitInternal    = 7   // anything else
	ExitIncomplete  = 8   // the log is not complete
	ExitInterrupted = 130 // what shells report for Ctrl-C
)

const ExitHelp = `Exit codes:
  0  success
  1  the build failed or exceeded its time limit
  2  the command line, or a file it names, is invalid
  3  no node can be reached, or the cluster has no quorum
  4  the cluster refused the request; the message says why
  5  the build was cancelled
  6  the build was lost: its worker failed in every attempt
  7  any other error
  8  the log is incomplete; the message says where the rest is
130  interrupted by Ctrl-C or SIGTERM; no build was cancelled`

// CodedError carries its own exit code.
type CodedError struct {
	code int
	err  error
}

func (e *CodedError) Error() string { return e.err.Error() }

func (e *CodedError) Unwrap() error { return e.err }

type quietError struct{ error }

// WithExitCode makes a command exit with a code of its choice.
func WithExitCode(code int, err error) error { return &CodedError{code, err} }

// MarkReported wraps an error that the user has already seen, so that weir does not print it again.
func MarkReported(err error) error { return &quietError{err} }

// UsageError returns an error with which a command exits with ExitUsage.
func UsageError(format string, args ...any) error {
	return WithExitCode(ExitUsage, fmt.Errorf(format, args...))
}

// OutcomeError maps a job's outcome to the command's error and exit code.
func OutcomeError(o *pb.Outcome) error {
	code := ExitBuildFailed
	switch o.GetKind() {
	case pb.OutcomeKind_OUTCOME_SUCCEEDED:
		return nil
	case pb.OutcomeKind_OUTCOME_CANCELLED:
		code = ExitCancelled
	case pb.OutcomeKind_OUTCOME_LOST, pb.OutcomeKind_OUTCOME_WORKER_LOST, pb.OutcomeKind_OUTCOME_WORKER_RESTARTED,
		pb.OutcomeKind_OUTCOME_WORKER_REVOKED, pb.OutcomeKind_OUTCOME_WORKER_ERROR:
		code = ExitLost
	}
	return WithExitCode(code, MarkReported(fmt.Errorf("build ended: %s", o.GetMessage())))
}

func ExitCode(err error) int {
	coded, isCoded := errors.AsType[*CodedError](err)
	_, isDown := errors.AsType[*client.UnavailableError](err)
	switch {
	case err == nil:
		return ExitOK
	case isCoded:
		return coded.code
	case isDown:
		return ExitUnreachable
	case client.Reason(err) != "":
		return refusedOrDown(err)
	case errors.Is(err, context.Canceled):
		return ExitCancelled
	}
	return ExitInternal
}

func refusedOrDown(err error) int {
	if status.Code(err) == codes.Unavailable {
		return ExitUnreachable
	}
	return ExitRefused
}

// ErrorMessage is an error's text without the gRPC prefix.
func ErrorMessage(err error) string {
	text := client.Message(err)
	if _, ok := errors.AsType[*CodedError](err); ok {
		text = err.Error()
	}
	return unknownMethod.ReplaceAllString(text, "the node's release is too old for this: upgrade the nodes (weir status shows their versions)")
}

// unknownMethod matches gRPC's error for a call that the node's release lacks.
var unknownMethod = lazyregexp.New(`unknown (method \w+ for )?service weir\.[\w.]+`)

// RefusedError returns an error with which a command exits with ExitRefused, as if the cluster had refused.
func RefusedError(format string, args ...any) error {
	return WithExitCode(ExitRefused, fmt.Errorf(format, args...))
}

// IsRefusedError reports whether err comes from RefusedError.
func IsRefusedError(err error) bool {
	coded, ok := errors.AsType[*CodedError](err)
	return ok && coded.code == ExitRefused
}

// PrintError prints a command's error, unless it has passed through MarkReported.
func PrintError(w io.Writer, err error) {
	if _, ok := errors.AsType[*quietError](err); ok {
		return
	}
	fmt.Fprintf(w, "weir: %s\n", ui.EscapeRunnerCommands(ErrorMessage(err)))
}

// CommandExit is an error that makes weir exit as the remote command would have if it had run
// locally.
type CommandExit struct {
	Code       int
	Err        error
	Interrupts interruptTarget
}

// interruptTarget says whether weir sends SIGINT to itself or to its process group before it exits.
// This matters because a shell continues its script or loop after Ctrl-C unless the command died of
// SIGINT.
type interruptTarget int

const (
	InterruptSelf interruptTarget = iota + 1
	InterruptGroup
)

func (e *CommandExit) Error() string { return e.Err.Error() }

func (e *CommandExit) Unwrap() error { return e.Err }

// QuietExit returns a CommandExit for which weir prints no message.
func QuietExit(code int) *CommandExit {
	return &CommandExit{Code: code, Err: MarkReported(fmt.Errorf("exit code %d", code))}
}

// CheckText returns a usage error if a string in m is not valid UTF-8, which protobuf requires.
func CheckText(m proto.Message) error {
	return protorange.Range(m.ProtoReflect(), func(p protopath.Values) error {
		if text, ok := p.Index(-1).Value.Interface().(string); ok && !utf8.ValidString(text) {
			return UsageError("%q is not UTF-8: all text of a job must be", text)
		}
		return nil
	})
}
