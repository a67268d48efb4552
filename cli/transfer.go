package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"
	"unicode/utf8"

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
		return &codedError{exitInterrupted, errors.New(interrupted)}
	}
	return err
}

// runTransfer is runInterruptibly for work whose errors may contain the names of files.
func runTransfer(ctx context.Context, interrupted string, f func(context.Context) error) error {
	err := runInterruptibly(ctx, interrupted, f)
	if _, down := errors.AsType[*client.UnavailableError](err); err == nil || down {
		return err
	}
	return &codedError{exitCode(err), errors.New(ui.Clean(errorMessage(err)))}
}

// displayName quotes a file's name if it is not plain text.
func displayName(name string) string {
	if !utf8.ValidString(name) || strings.HasPrefix(name, `"`) || strings.ContainsFunc(name, func(r rune) bool { return !strconv.IsPrint(r) }) {
		return strconv.Quote(name)
	}
	return name
}

func (e *env) printSkipped(skipped []bundle.Skipped) {
	const maxLines = 20
	for _, s := range skipped[:min(len(skipped), maxLines)] {
		e.printStatus("warning: skipped %s: %s", displayName(s.Name), ui.Clean(s.Reason))
	}
	if more := len(skipped) - maxLines; more > 0 {
		e.printStatus("warning: skipped %d more", more)
	}
}

// progressInterval is how often the line of a transfer is redrawn. A shorter transfer has none.
const progressInterval = 200 * time.Millisecond

// progressLine shows on a terminal how far a transfer is.
type progressLine struct {
	to    io.Writer // nil: standard error is no terminal
	drawn time.Time
	width int // of the text on the screen
}

func (e *env) newProgressLine() *progressLine {
	if terminalWidth(e.stderr) == 0 {
		return &progressLine{}
	}
	return &progressLine{to: e.stderr, drawn: time.Now()}
}

// reporter returns the function that draws one phase. The cursor stays at the start of the line, so
// that a message overwrites it.
func (p *progressLine) reporter(phase string) func(bytes, total int64) {
	if p.to == nil {
		return nil
	}
	return func(bytes, total int64) {
		if total > 0 && time.Since(p.drawn) >= progressInterval {
			p.draw(fmt.Sprintf("weir: %s %s of %s (%d%%)", phase, ui.Size(bytes), ui.Size(total), 100*bytes/total))
		}
	}
}

func (p *progressLine) draw(text string) {
	fmt.Fprintf(p.to, "%-*s\r", p.width, text)
	p.drawn, p.width = time.Now(), len(text)
}

func (p *progressLine) erase() {
	if p.width > 0 {
		p.draw("")
	}
}
