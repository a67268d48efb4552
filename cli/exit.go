package cli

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

	"github.com/weirbuild/weir/internal/lazyregexp"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// The exit codes of every command.
const (
	exitOK          = 0
	exitBuildFailed = 1   // the build failed or exceeded its time limit
	exitUsage       = 2   // the command line, or a file it names, is invalid
	exitUnreachable = 3   // no node, or no quorum, answered in time
	exitRefused     = 4   // the cluster refused the request
	exitCancelled   = 5   // the build was cancelled
	exitLost        = 6   // the worker was lost in every attempt
	exitInternal    = 7   // anything else
	exitIncomplete  = 8   // the log is not complete
	exitInterrupted = 130 // what shells report for Ctrl-C
)

const exitHelp = `Exit codes:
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

// codedError carries its own exit code.
type codedError struct {
	code int
	err  error
}

func (e *codedError) Error() string { return e.err.Error() }

func (e *codedError) Unwrap() error { return e.err }

type quietError struct{ error }

// withExitCode makes a command exit with a code of its choice.
func withExitCode(code int, err error) error { return &codedError{code, err} }

// markReported keeps weir from printing an error that the user has already been told about.
func markReported(err error) error { return &quietError{err} }

func usageError(format string, args ...any) error {
	return withExitCode(exitUsage, fmt.Errorf(format, args...))
}

// outcomeError maps a job's outcome to the command's error and exit code.
func outcomeError(o *pb.Outcome) error {
	code := exitBuildFailed
	switch o.GetKind() {
	case pb.OutcomeKind_OUTCOME_SUCCEEDED:
		return nil
	case pb.OutcomeKind_OUTCOME_CANCELLED:
		code = exitCancelled
	case pb.OutcomeKind_OUTCOME_LOST, pb.OutcomeKind_OUTCOME_WORKER_LOST, pb.OutcomeKind_OUTCOME_WORKER_RESTARTED,
		pb.OutcomeKind_OUTCOME_WORKER_REVOKED, pb.OutcomeKind_OUTCOME_WORKER_ERROR:
		code = exitLost
	}
	return withExitCode(code, markReported(fmt.Errorf("build ended: %s", o.GetMessage())))
}

func exitCode(err error) int {
	var coded *codedError
	var down *client.UnavailableError
	switch {
	case err == nil:
		return exitOK
	case errors.As(err, &coded):
		return coded.code
	case errors.As(err, &down):
		return exitUnreachable
	case client.Reason(err) != "":
		return refusedOrDown(err)
	case errors.Is(err, context.Canceled):
		return exitCancelled
	}
	return exitInternal
}

func refusedOrDown(err error) int {
	if status.Code(err) == codes.Unavailable {
		return exitUnreachable
	}
	return exitRefused
}

// errorMessage is an error's text without the gRPC prefix.
func errorMessage(err error) string {
	var coded *codedError
	text := client.Message(err)
	if errors.As(err, &coded) {
		text = err.Error()
	}
	text = unknownMethod.ReplaceAllString(text, "the node's release is too old for this: upgrade the nodes (weir status shows their versions)")
	return deniedMethod.ReplaceAllString(text, "this is not allowed with a")
}

// These match what nodes of older releases say about gRPC methods.
var (
	unknownMethod = lazyregexp.New(`unknown (method \w+ for )?service weir\.[\w.]+`)
	deniedMethod  = lazyregexp.New(`\b[A-Z][A-Za-z]+ is not allowed with a`)
)

func refusedError(format string, args ...any) error {
	return withExitCode(exitRefused, fmt.Errorf(format, args...))
}

func printError(w io.Writer, err error) {
	var quiet *quietError
	if errors.As(err, &quiet) {
		return
	}
	fmt.Fprintf(w, "weir: %s\n", errorMessage(err))
}

// commandExit is an exit code that a local command would have had too.
type commandExit struct {
	code       int
	err        error
	interrupts interruptTarget
}

// interruptTarget says who gets SIGINT before weir exits. A shell goes on with its script or loop after Ctrl-C,
// unless the command has died of that signal.
type interruptTarget int

const (
	interruptSelf interruptTarget = iota + 1
	interruptGroup
)

func (e *commandExit) Error() string { return e.err.Error() }

func (e *commandExit) Unwrap() error { return e.err }

// quietExit is a commandExit about which weir says nothing.
func quietExit(code int) *commandExit {
	return &commandExit{code: code, err: markReported(fmt.Errorf("exit code %d", code))}
}

// checkText refuses text that protobuf cannot carry.
func checkText(m proto.Message) error {
	return protorange.Range(m.ProtoReflect(), func(p protopath.Values) error {
		if text, ok := p.Index(-1).Value.Interface().(string); ok && !utf8.ValidString(text) {
			return usageError("%q is not UTF-8: all text of a job must be", text)
		}
		return nil
	})
}
