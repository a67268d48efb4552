package cmdline

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/fsm"
)

// NameWrongArguments makes a command's errors name the missing or unexpected argument. Cobra's own
// errors only give the number of arguments.
func NameWrongArguments(c *cobra.Command) {
	check := c.Args
	if check == nil {
		return // the command checks its arguments itself
	}
	c.Args = func(c *cobra.Command, args []string) error {
		err := check(c, args)
		if _, isOwn := errors.AsType[*cmdenv.CodedError](err); err == nil || isOwn {
			return err
		}
		if required := RequiredArguments(c); len(args) < len(required) {
			return missingArgumentError(c, required, args)
		}
		for n, arg := range slices.Backward(args) {
			if check(c, args[:n]) == nil {
				return cmdenv.UsageError("unexpected argument %q; %s", arg, describeUsage(c))
			}
		}
		return err
	}
}

// RequiredArguments returns the argument names in a command's usage line, up to the first optional
// argument or flag.
func RequiredArguments(c *cobra.Command) (names []string) {
	for _, word := range strings.Fields(c.Use)[1:] {
		if word == "--" {
			continue
		}
		word = strings.TrimPrefix(word, "{")
		if strings.ContainsAny(word[:1], "-[|") {
			break
		}
		names = append(names, strings.TrimSuffix(word, "..."))
	}
	return names
}

func missingArgumentError(c *cobra.Command, names, args []string) error {
	missing := names[len(args):]
	text := strings.Join(missing, " and ") + " is missing"
	switch {
	case len(missing) > 1:
		text = strings.Join(missing, " and ") + " are missing"
	case strings.ToLower(missing[0]) == missing[0]:
		text = "the kind is missing" // a lower-case name is a list of choices, which the usage line shows
	}
	if last := len(args) - 1; last >= 0 {
		text += fmt.Sprintf(" (%q was taken as %s)", args[last], names[last])
	}
	return cmdenv.UsageError("%s; %s", text, describeUsage(c))
}

func describeUsage(c *cobra.Command) string {
	return fmt.Sprintf("see `%s --help`\nUsage: %s", c.CommandPath(), strings.TrimSuffix(c.UseLine(), " [flags]"))
}

// WorkerChoiceError returns the error for a command that needs a pool and either worker names or
// --all, but got both or neither. Often the user has named a worker and left out its pool.
func WorkerChoiceError(command string, args []string) error {
	if len(args) > 1 {
		return cmdenv.UsageError("name the workers, or give --all, but not both")
	}
	return cmdenv.UsageError("name the workers, or give --all (%q was taken as the pool)\nUsage: weir worker %s POOL NAME...",
		args[0], command)
}

// WarnOfLongReason warns that the cluster will truncate a long --reason. It is only a warning,
// because a long reason should not prevent cancelling a job or pausing a worker.
func WarnOfLongReason(e *cmdenv.Env, c *cobra.Command) {
	if f := c.Flags().Lookup("reason"); f != nil && len(f.Value.String()) > fsm.MaxReasonLen {
		e.PrintStatus("warning: --reason is %d bytes long; only the first %d are kept", len(f.Value.String()), fsm.MaxReasonLen)
	}
}

// WarnOfEmptyConcurrency warns that an empty --concurrency limits nothing. The usual cause is a
// shell variable that is not set.
func WarnOfEmptyConcurrency(e *cmdenv.Env, c *cobra.Command) {
	f := c.Flags().Lookup("concurrency")
	if f != nil && f.Changed && f.Value.String() == "" {
		e.PrintStatus("warning: --concurrency is empty, so this job may run beside any other: give KEY=N, for example deploy=1")
	}
}
