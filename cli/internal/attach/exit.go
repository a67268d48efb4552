package attach

import (
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

// ExitOwnFailure is the exit code for everything but the remote command's own result, as with ssh.
const ExitOwnFailure = 255

// FindExitCode returns the code with which weir passes on the failure of a job's command. ok is false if the command
// has succeeded, or has not ended by itself.
func FindExitCode(o *pb.Outcome) (code int, ok bool) {
	code = int(o.GetExitCode())
	if o.GetSignal() != "" {
		code = 128 + signalNumber(o.Signal)
	}
	switch {
	case o.GetKind() != pb.OutcomeKind_OUTCOME_FAILED, code == 0, jobkind.HasPrepareFailed(o):
		return 0, false
	// A worker on Windows can report a code whose last byte is 0. Other systems keep only that
	// byte, so it would look like success.
	case code&0xff == 0:
		return ExitOwnFailure, true
	}
	return code, true
}

// commandExitError returns the error for the outcome of an attached process.
func commandExitError(o *pb.Outcome) error {
	code, hasCode := FindExitCode(o)
	isCodeReplaced := code == ExitOwnFailure && o.GetExitCode() != ExitOwnFailure
	switch {
	case o.GetKind() == pb.OutcomeKind_OUTCOME_SUCCEEDED:
		return nil
	case jobkind.HasPrepareFailed(o):
		return errors.New(ui.Clean(o.Message))
	case !hasCode && o.GetKind() == pb.OutcomeKind_OUTCOME_FAILED && o.GetLackedGitObject(): // the command did run to its end
		return errors.New(ui.Clean(o.Message))
	case !hasCode && o.GetKind() == pb.OutcomeKind_OUTCOME_FAILED && strings.HasPrefix(o.Message, "the command "):
		return errors.New(ui.Clean(o.Message))
	case !hasCode:
		return errors.New("the command " + describeEnd(o))
	case plainExit.MatchString(o.Message) && !isCodeReplaced:
		return cmdenv.QuietExit(code)
	}
	return &cmdenv.CommandExit{Code: code, Err: errors.New(ui.Clean(o.Message))}
}

func describeEnd(o *pb.Outcome) string {
	switch o.GetKind() {
	case pb.OutcomeKind_OUTCOME_CANCELLED:
		return "was cancelled" + ui.Why(o)
	case pb.OutcomeKind_OUTCOME_TIMED_OUT:
		return "timed out" + ui.Why(o)
	}
	return "could not run to its end" + ui.Why(o)
}

// plainExit matches the outcome messages that weir does not print, because the exit code says the
// same. As in a shell, death by a signal other than SIGINT or SIGPIPE is printed.
var plainExit = lazyregexp.New(`^the program (exited with code \w+|was killed by SIG(INT|PIPE))$`)

// signalNames lists the signals in the order of their numbers on Linux, starting at 1.
const signalNames = "HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM " +
	"STKFLT CHLD CONT STOP TSTP TTIN TTOU URG XCPU XFSZ VTALRM PROF WINCH IO PWR SYS"

// signalNumber returns the number of an outcome's signal, or 0.
func signalNumber(name string) int {
	if number, err := strconv.Atoi(strings.TrimPrefix(name, "signal ")); err == nil {
		return number & 0x7f
	}
	return 1 + slices.Index(strings.Fields(signalNames), strings.TrimPrefix(name, "SIG"))
}
