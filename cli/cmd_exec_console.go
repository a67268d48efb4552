package cli

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/attach"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/treesync"
)

const escapeHelp = "At a terminal, type Enter and then ~. to leave at once, even if the cluster does not answer."

const consoleFlags = "tty no-tty local-paths forward"

// addSecretFlags also gives the command the exit codes of attachedExitHelp.
func addConsoleFlags(o *attach.Options, c *cobra.Command) {
	f := c.Flags()
	f.BoolVarP(&o.ForceTerminal, "tty", "t", false, "give the command a terminal (default: if input, output and errors are all your terminal)")
	f.BoolVarP(&o.NoTerminal, "no-tty", "T", false, "never give the command a terminal")
	f.BoolVar(&o.LocalPaths, "local-paths", false, "translate between the worker's paths and your own also if output goes to a pipe or file")
	f.StringArrayVar(&o.Forwards, "forward", nil, "let localhost here reach a port of the job, as `PORT` or LOCAL:PORT; may be repeated")
	c.MarkFlagsMutuallyExclusive("tty", "no-tty")
	passExitCode(c)
}

// findLocalTop returns the directory that --local-paths shows in place of another job's checkout; empty: there is none.
func findLocalTop(o *attach.Options) string {
	if !o.LocalPaths {
		return ""
	}
	tree, err := treesync.FindWorkingTree()
	if err != nil {
		return ""
	}
	return tree.Top
}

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

// exitCodeOf returns the exit code of a command of the command line.
func exitCodeOf(c *cobra.Command, err error) int {
	if own, ok := errors.AsType[*cmdenv.CommandExit](err); ok {
		return own.Code
	}
	if code := cmdenv.ExitCode(err); code == cmdenv.ExitOK || code == cmdenv.ExitInterrupted || c.Annotations[passesExitCodeKey] == "" {
		return code
	}
	return attach.ExitOwnFailure
}
