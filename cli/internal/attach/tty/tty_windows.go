package tty

import (
	"context"
	"io"
	"os"
	"time"

	"github.com/charmbracelet/x/term"
	"golang.org/x/sys/windows"
)

// defaultType is the terminal type that the Windows console understands. Windows does not set TERM.
const defaultType = "xterm-256color"

// sizePollInterval is how often the size is read: Windows has no signal for it.
const sizePollInterval = 200 * time.Millisecond

// enableSequences makes the console interpret escape sequences in the output, as a terminal does.
// out may be nil.
func enableSequences(out *os.File) (restore func()) {
	var before uint32
	if out == nil || windows.GetConsoleMode(windows.Handle(out.Fd()), &before) != nil {
		return func() {}
	}
	const likeTerminal = windows.ENABLE_PROCESSED_OUTPUT | windows.ENABLE_VIRTUAL_TERMINAL_PROCESSING | windows.DISABLE_NEWLINE_AUTO_RETURN
	// if this fails, as on an old console, the sequences are shown as text
	_ = windows.SetConsoleMode(windows.Handle(out.Fd()), before|likeTerminal)
	return func() { _ = windows.SetConsoleMode(windows.Handle(out.Fd()), before) }
}

func notifyChanges() (await func(context.Context) (wasStopped bool), stop func()) {
	ticker := time.NewTicker(sizePollInterval)
	return func(ctx context.Context) bool {
		select {
		case <-ticker.C:
		case <-ctx.Done():
		}
		return false
	}, ticker.Stop
}

// isRawState reports whether a console passes all keys on as they are.
func isRawState(s *term.State) bool {
	const cookedModes = windows.ENABLE_LINE_INPUT | windows.ENABLE_ECHO_INPUT | windows.ENABLE_PROCESSED_INPUT
	return s.Mode&cookedModes == 0 && s.Mode&windows.ENABLE_VIRTUAL_TERMINAL_INPUT != 0
}

// announceResize does nothing, since the size is polled.
func announceResize() {}

// IsBackground reports whether using the terminal would stop this process.
func IsBackground(*os.File) bool { return false }

// NewSharedReader reads lines from a terminal that other programs may want.
func NewSharedReader(f *os.File, _ bool) io.Reader { return f }

func (r *gatedReader) Read(p []byte) (int, error) { return r.file.Read(p) }

// stopOwnGroup does nothing: the shells of Windows cannot continue a program.
func stopOwnGroup() {}
