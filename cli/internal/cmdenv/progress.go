package cmdenv

import (
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/charmbracelet/x/ansi"

	"github.com/weirbuild/weir/cli/internal/ui"
)

// progressInterval is how often the progress line is redrawn. A wait shorter than this shows no
// progress line.
const progressInterval = 200 * time.Millisecond

// progressLine is a status line on a terminal. It shows what a command is waiting for and how long
// it has waited.
type progressLine struct {
	mu    sync.Mutex
	to    io.Writer
	text  string
	begun time.Time
	timer *time.Timer // nil while no progress line is active
	drawn string      // what is on the screen
}

// WantsProgress reports whether standard error is a terminal that a person watches. It is false in
// CI, because some CI systems give their steps a terminal and keep every redrawn line in the log.
func (e *Env) WantsProgress() bool {
	// People set JENKINS_URL on their own machines too, so that variable alone does not count.
	isCI := e.CI != nil || (os.Getenv("CI") != "" && IsInCI(os.Getenv))
	return TerminalWidth(e.Stderr) > 0 && !isCI && os.Getenv("TERM") != "dumb"
}

// ShowProgress begins a progress line, or changes its text. It does nothing unless
// WantsProgress. Until EndProgress, all output must go through PrintStatus.
func (e *Env) ShowProgress(format string, args ...any) {
	if e.WantsProgress() {
		e.progress.setText(e.Stderr, fmt.Sprintf(format, args...))
	}
}

// EndProgress removes the progress line, if there is one.
func (e *Env) EndProgress() {
	p := &e.progress
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.timer != nil {
		p.timer.Stop()
		p.timer = nil
		p.eraseText()
	}
}

func (p *progressLine) setText(to io.Writer, text string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.text = text
	if p.timer == nil {
		p.to = to
		p.begun = time.Now()
		p.timer = time.AfterFunc(progressInterval, p.drawText)
	}
}

func (p *progressLine) drawText() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.timer == nil {
		return
	}
	elapsed := " [" + time.Since(p.begun).Truncate(time.Second).String() + "]"
	room := max(TerminalWidth(p.to), 20) - 1 - len(elapsed) // a line that wraps cannot be redrawn
	line := ansi.Truncate("weir: "+ui.Clean(p.text), room, "…") + elapsed
	if line != p.drawn {
		fmt.Fprintf(p.to, "\r%s%*s\r", line, max(ansi.StringWidth(p.drawn)-ansi.StringWidth(line), 0), "")
		p.drawn = line
	}
	p.timer.Reset(progressInterval)
}

// eraseText clears the line until it is drawn again. The caller holds the lock.
func (p *progressLine) eraseText() {
	if p.drawn != "" {
		fmt.Fprintf(p.to, "\r%*s\r", ansi.StringWidth(p.drawn), "")
		p.drawn = ""
	}
}

// writeAbove writes whole lines where the progress line was.
func (p *progressLine) writeAbove(to io.Writer, lines string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.eraseText()
	fmt.Fprint(to, lines)
}

// TransferReporter returns a function that shows the progress of one phase of a transfer. It
// returns nil unless WantsProgress is true.
func (e *Env) TransferReporter(phase string) func(bytes, total int64) {
	if !e.WantsProgress() {
		return nil
	}
	return func(bytes, total int64) {
		if total > 0 {
			e.progress.setText(e.Stderr, fmt.Sprintf("%s %s of %s (%d%%)", phase, ui.Size(bytes), ui.Size(total), 100*bytes/total))
		}
	}
}

// ProgressCounter is an io.Writer that counts bytes and shows the count in the progress line. It is
// for transfers of unknown size.
type ProgressCounter struct {
	Env   *Env
	Phase string
	bytes int64
}

// Write implements io.Writer.
func (c *ProgressCounter) Write(p []byte) (int, error) {
	c.bytes += int64(len(p))
	c.Env.ShowProgress("%s: %s", c.Phase, ui.Size(c.bytes))
	return len(p), nil
}
