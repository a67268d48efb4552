package cmdenv

import (
	"context"
	"errors"
	"fmt"
	"os/signal"
	"syscall"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/client"
)

// RunInterruptibly runs f and cancels f's context at Ctrl-C or SIGTERM, so that f can clean up. It
// then returns an error with the text interrupted.
func RunInterruptibly(ctx context.Context, interrupted string, f func(context.Context) error) error {
	signalled, stop := signal.NotifyContext(ctx, syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	err := f(signalled)
	if signalled.Err() != nil && ctx.Err() == nil {
		return WithExitCode(ExitInterrupted, errors.New(interrupted))
	}
	return err
}

// RunTransfer is like RunInterruptibly, but also makes the error's text safe for a terminal,
// because the text may contain file names.
func RunTransfer(ctx context.Context, interrupted string, f func(context.Context) error) error {
	err := RunInterruptibly(ctx, interrupted, f)
	if _, down := errors.AsType[*client.UnavailableError](err); err == nil || down {
		return err
	}
	return WithExitCode(ExitCode(err), errors.New(ui.Clean(ErrorMessage(err))))
}

// maxWarnings limits the number of warnings about individual files in a transfer.
const maxWarnings = 20

// PrintSkipped warns of the first few files that a transfer has left out.
func (e *Env) PrintSkipped(skipped []bundle.Skipped) {
	for _, line := range DescribeSkipped(skipped) {
		e.PrintStatus("%s", line)
	}
}

// DescribeSkipped returns the lines that PrintSkipped prints.
func DescribeSkipped(skipped []bundle.Skipped) (lines []string) {
	for _, s := range skipped[:min(len(skipped), maxWarnings)] {
		lines = append(lines, fmt.Sprintf("warning: skipped %s: %s", ui.DisplayName(s.Name), ui.Clean(s.Reason)))
	}
	if more := len(skipped) - maxWarnings; more > 0 {
		lines = append(lines, fmt.Sprintf("warning: skipped %d more", more))
	}
	return lines
}

// PrintWarnings prints the first few of a transfer's notes, whose names are already quoted.
func (e *Env) PrintWarnings(notes []string) {
	for _, note := range notes[:min(len(notes), maxWarnings)] {
		e.PrintStatus("warning: %s", note)
	}
	if more := len(notes) - maxWarnings; more > 0 {
		e.PrintStatus("and %d more warnings", more)
	}
}
