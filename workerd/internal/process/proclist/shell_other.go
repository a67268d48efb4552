//go:build !linux

package proclist

import "errors"

// ReadState fails, since only Linux tells what a process waits for.
func (s *Shell) ReadState() (ShellState, error) { return ShellState{}, errors.ErrUnsupported }

// IsAlone always returns false, because this system cannot tell.
func (s *Shell) IsAlone() bool { return false }
