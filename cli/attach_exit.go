package cli

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/lazyregexp"
	"github.com/weirbuild/weir/proto/pb"
)

// exitOwnFailure is the exit code for everything but the remote command's own result, as with ssh.
const exitOwnFailure = 255

const attachedExitHelp = `Exit codes:
  the command's own, or 128 and the number of the signal that ended it
  255 if weir itself fails, or the job reaches a limit, is cancelled or is lost`

const passesExitCodeKey = "passes-exit-code"

// passExitCode gives a command the exit codes of attachedExitHelp.
func passExitCode(c *cobra.Command) {
	if c.Annotations == nil {
		c.Annotations = map[string]string{}
	}
	c.Annotations[passesExitCodeKey] = "yes"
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

// exitCodeOf returns the exit code of a command of the command line.
func exitCodeOf(c *cobra.Command, err error) int {
	if own, ok := errors.AsType[*commandExit](err); ok {
		return own.code
	}
	if code := exitCode(err); code == exitOK || code == exitInterrupted || c.Annotations[passesExitCodeKey] == "" {
		return code
	}
	return exitOwnFailure
}

// commandExitError returns the error for the outcome of an attached process.
func commandExitError(o *pb.Outcome) error {
	if o.GetKind() == pb.OutcomeKind_OUTCOME_SUCCEEDED {
		return nil
	}
	code := int(o.GetExitCode())
	if o.GetSignal() != "" {
		code = 128 + signalNumber(o.Signal)
	}
	switch {
	case o.GetKind() != pb.OutcomeKind_OUTCOME_FAILED || code == 0:
		return errors.New("the command " + describeEnd(o))
	case code&0xff == 0: // of a worker on Windows; other systems keep only the last byte
		return &commandExit{code: exitOwnFailure, err: errors.New(ui.Clean(o.Message))}
	case plainExit.MatchString(o.Message):
		return quietExit(code)
	}
	return &commandExit{code: code, err: errors.New(ui.Clean(o.Message))}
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

// plainExit matches the messages that add nothing to the exit code. As in a shell, other signals are named.
var plainExit = lazyregexp.New(`^the program (exited with code \w+|was killed by SIG(INT|PIPE))$`)

// signalNames are in the order of their numbers on Linux, from 1.
const signalNames = "HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT CHLD CONT STOP TSTP TTIN TTOU URG XCPU XFSZ VTALRM PROF WINCH IO PWR SYS"

// signalNumber returns the number of an outcome's signal, or 0.
func signalNumber(name string) int {
	if number, err := strconv.Atoi(strings.TrimPrefix(name, "signal ")); err == nil {
		return number & 0x7f
	}
	return 1 + slices.Index(strings.Fields(signalNames), strings.TrimPrefix(name, "SIG"))
}
