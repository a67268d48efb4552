package cli

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/ui"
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
	code int
	err  error
}

func (e *commandExit) Error() string { return e.err.Error() }
func (e *commandExit) Unwrap() error { return e.err }

// quietExit is a commandExit about which weir says nothing.
func quietExit(code int) error {
	return &commandExit{code, &quietError{fmt.Errorf("exit code %d", code)}}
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
	if o.GetKind() == pb.OutcomeKind_OUTCOME_FAILED && o.ExitCode != 0 {
		return quietExit(int(o.ExitCode))
	}
	return errors.New(ui.Outcome(o) + ui.Why(o))
}
