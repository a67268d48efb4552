// Package tty connects the user's terminal to a remote process, and restores the terminal
// afterwards. It knows nothing about jobs.
package tty

import (
	"cmp"
	"context"
	"io"
	"os"
	"sync"

	"github.com/charmbracelet/x/term"

	"github.com/weirbuild/weir/proto/pb"
)

// File returns the terminal behind a stream, or nil if the stream is not a terminal.
func File(stream any) *os.File {
	if f, ok := stream.(*os.File); ok && term.IsTerminal(f.Fd()) {
		return f
	}
	return nil
}

// Terminal is the user's terminal.
type Terminal struct {
	in, out *os.File // nil if that stream is not a terminal

	mu         sync.Mutex
	restore    func() // nil: the terminal is not raw
	isBorrowed bool   // another program has made the terminal raw, and will restore it
	wantsRaw   bool   // use raw mode whenever this process is in the foreground
	isReleased bool
}

// New returns the terminal behind the streams. Either stream may be something other than a
// terminal.
func New(in io.Reader, out io.Writer) *Terminal { return &Terminal{in: File(in), out: File(out)} }

// Describe returns the terminal's type and size, with the usual values for what is unknown.
func (t *Terminal) Describe() *pb.Terminal {
	return &pb.Terminal{Term: cmp.Or(os.Getenv("TERM"), defaultType), Size: t.readSize()}
}

func (t *Terminal) readSize() *pb.WindowSize {
	for _, f := range []*os.File{t.out, t.in} {
		if f == nil {
			continue
		}
		if columns, rows, err := term.GetSize(f.Fd()); err == nil && columns > 0 && rows > 0 {
			return &pb.WindowSize{Rows: uint32(rows), Columns: uint32(columns)}
		}
	}
	return &pb.WindowSize{Rows: 24, Columns: 80}
}

// MakeRaw puts the terminal in raw mode until Release. If this process is in the background, raw
// mode begins when KeyReader finds that it has moved to the foreground.
func (t *Terminal) MakeRaw() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.wantsRaw = !t.isReleased
	return t.applyRawMode()
}

// applyRawMode makes the terminal raw if that is wanted and this process is in the foreground, and sets
// t.restore to undo that. A raw mode that another command has set is borrowed: t.restore leaves it in place.
func (t *Terminal) applyRawMode() error {
	ownsRawMode := t.restore != nil && !t.isBorrowed
	needsRawMode := t.wantsRaw && !ownsRawMode
	if t.in == nil || !needsRawMode || IsBackground(t.in) {
		return nil
	}
	before, err := term.GetState(t.in.Fd())
	if err != nil {
		return err
	}
	// If another command has already made the terminal raw, do not save these settings. That
	// command may end first, and this process would then restore raw mode on exit. KeyReader makes
	// the terminal raw again once the other command has restored it.
	t.isBorrowed = isRawState(before)
	if t.isBorrowed && t.restore != nil {
		return nil
	}
	if !t.isBorrowed {
		if _, err := term.MakeRaw(t.in.Fd()); err != nil {
			return err
		}
	}
	announceResize() // a process in the background gets no resize signals, so it may have missed one
	restoreOutput := enableSequences(t.out)
	t.restore = func() {
		restoreOutput()
		if !t.isBorrowed {
			_ = term.Restore(t.in.Fd(), before) // fails only if the terminal is gone
		}
	}
	return nil
}

// IsRaw reports whether the terminal is in raw mode, in which output lines need a carriage return.
func (t *Terminal) IsRaw() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.restore != nil
}

// Release restores the terminal's settings for good.
func (t *Terminal) Release() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.restoreSettings()
	t.wantsRaw = false
	t.isReleased = true
}

func (t *Terminal) restoreSettings() {
	// Do not restore in the background: a shell has then taken over the terminal with its own
	// settings.
	if t.restore != nil && !IsBackground(t.in) {
		t.restore()
	}
	t.restore = nil
}

// Suspend restores the terminal and stops this process's group, as Ctrl-Z would. It returns when
// the group is continued, or without stopping if there is no shell that could continue it.
func (t *Terminal) Suspend() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.in != nil && t.wantsRaw {
		t.restoreSettings()
		stopOwnGroup()
		_ = t.applyRawMode() // ignore the error: the same call has succeeded before
	}
}

// KeyReader reads the terminal's keys, but only while this process is in the foreground, and until Release.
func (t *Terminal) KeyReader() io.Reader {
	return &gatedReader{file: t.in, isOpen: func() bool {
		t.mu.Lock()
		defer t.mu.Unlock()
		_ = t.applyRawMode() // MakeRaw has already reported any error
		return !t.isReleased && (t.restore != nil || !IsBackground(t.in))
	}}
}

// gatedReader reads from a terminal only while its keys are meant for this process.
type gatedReader struct {
	file   *os.File
	isOpen func() bool
}

// WatchSize sends the terminal's size, and then each change of it, until ctx ends.
func (t *Terminal) WatchSize(ctx context.Context, sizes chan<- *pb.WindowSize) {
	awaitChange, stop := notifyChanges()
	defer stop()
	for last := new(pb.WindowSize); ; {
		if size := t.readSize(); size.Rows != last.Rows || size.Columns != last.Columns {
			select {
			case sizes <- size:
				last = size
			case <-ctx.Done():
			}
		}
		if awaitChange(ctx) {
			t.renewRawMode()
		}
		if ctx.Err() != nil {
			return
		}
	}
}

// renewRawMode sets raw mode again, because a shell may have reset the terminal while this process
// was stopped.
func (t *Terminal) renewRawMode() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.restore != nil && !t.isBorrowed && !IsBackground(t.in) {
		_, _ = term.MakeRaw(t.in.Fd()) // ignore the error: the same call has succeeded before
	}
}
