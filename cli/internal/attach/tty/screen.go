package tty

import (
	"bytes"
	"io"
	"slices"
	"strings"
	"sync"
)

// screenModes are the terminal's private modes that full-screen programs change and that a shell
// expects at their defaults. The alternate screens come first, then cursor visibility, cursor keys,
// mouse and focus reports, and bracketed paste.
var screenModes = []string{"1049", "1047", "47", cursorMode, "1", "1000", "1002", "1003", "1004", "1005", "1006", "1015", pasteMode}

const (
	alternateScreens = 3      // the first three screenModes are alternate screens
	cursorMode       = "25"   // the only mode that is on by default
	pasteMode        = "2004" // most line editors turn it on while they read a line
	modePrefix       = "\x1b[?"
	maxSequenceBytes = 64
)

// Screen passes output on to a terminal, and notes which modes it changes.
type Screen struct {
	to io.Writer

	mu       sync.Mutex
	sequence []byte // an incomplete escape sequence that may change a mode
	changed  map[string]bool
}

// NewScreen returns a screen that writes to a terminal.
func NewScreen(to io.Writer) *Screen { return &Screen{to: to, changed: map[string]bool{}} }

// Write implements io.Writer.
func (s *Screen) Write(p []byte) (int, error) {
	s.noteModes(p)
	return s.to.Write(p)
}

func (s *Screen) noteModes(p []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.sequence) == 0 && bytes.IndexByte(p, '\x1b') < 0 {
		return
	}
	for _, b := range p {
		switch n := len(s.sequence); {
		case b == '\x1b':
			s.sequence = append(s.sequence[:0], b)
		case continuesModeSequence(n, b):
			s.sequence = append(s.sequence, b)
		case n >= len(modePrefix) && (b == 'h' || b == 'l'):
			for mode := range strings.SplitSeq(string(s.sequence[len(modePrefix):]), ";") {
				if slices.Contains(screenModes, mode) {
					s.changed[mode] = (b == 'h') != (mode == cursorMode)
				}
			}
			fallthrough
		default:
			s.sequence = s.sequence[:0]
		}
	}
}

// continuesModeSequence reports whether b may follow the first n bytes of a sequence that sets modes, without ending it.
func continuesModeSequence(n int, b byte) bool {
	if n < len(modePrefix) {
		return b == modePrefix[n]
	}
	isDigit := '0' <= b && b <= '9'
	return n < maxSequenceBytes && (isDigit || b == ';')
}

// IsEditing reports whether a full-screen program or a line editor is active. Both count columns,
// so their output must keep its width.
func (s *Screen) IsEditing() bool {
	return s.hasChanged(pasteMode) || s.IsTakenOver()
}

// IsTakenOver reports whether a program has the whole screen.
func (s *Screen) IsTakenOver() bool {
	return slices.ContainsFunc(screenModes[:alternateScreens], s.hasChanged)
}

func (s *Screen) hasChanged(mode string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.changed[mode]
}

// ResetModes resets the terminal modes that a remote program has left changed, for example because
// it was cut off.
func (s *Screen) ResetModes() {
	s.mu.Lock()
	defer s.mu.Unlock()
	reset := ""
	for _, mode := range screenModes {
		switch {
		case !s.changed[mode]:
		case mode == cursorMode:
			reset += modePrefix + mode + "h"
		default:
			reset += modePrefix + mode + "l"
		}
	}
	if reset != "" {
		reset += "\x1b>\x1b[>4;m" // also reset the keypad and modified keys, which full-screen programs change too
	}
	_, _ = io.WriteString(s.to, reset+"\x1b[m") // fails only if the terminal is gone
}
