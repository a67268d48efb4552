package cli

import (
	"context"
	"errors"
	"os/signal"
	"syscall"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/client"
)

// runInterruptibly runs f, and ends its context at Ctrl-C or SIGTERM, so that it can clean up.
func runInterruptibly(ctx context.Context, interrupted string, f func(context.Context) error) error {
	signalled, stop := signal.NotifyContext(ctx, syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	err := f(signalled)
	if signalled.Err() != nil && ctx.Err() == nil {
		return withExitCode(exitInterrupted, errors.New(interrupted))
	}
	return err
}

// runTransfer is runInterruptibly for work whose errors may contain the names of files.
func runTransfer(ctx context.Context, interrupted string, f func(context.Context) error) error {
	err := runInterruptibly(ctx, interrupted, f)
	if _, down := errors.AsType[*client.UnavailableError](err); err == nil || down {
		return err
	}
	return withExitCode(exitCode(err), errors.New(ui.Clean(errorMessage(err))))
}

// maxWarnings limits the lines about single files of a transfer.
const maxWarnings = 20

func (e *env) printSkipped(skipped []bundle.Skipped) {
	for _, s := range skipped[:min(len(skipped), maxWarnings)] {
		e.printStatus("warning: skipped %s: %s", displayName(s.Name), ui.Clean(s.Reason))
	}
	if more := len(skipped) - maxWarnings; more > 0 {
		e.printStatus("warning: skipped %d more", more)
	}
}

// printWarnings prints the first few of a transfer's notes, whose names are already quoted.
func (e *env) printWarnings(notes []string) {
	for _, note := range notes[:min(len(notes), maxWarnings)] {
		e.printStatus("warning: %s", note)
	}
	if more := len(notes) - maxWarnings; more > 0 {
		e.printStatus("and %d more warnings", more)
	}
}
