//go:build darwin || openbsd

package supervise

import "errors"

func listModes() []Mode { return []Mode{ProcessGroup} }

func becomeReaper() error { return errors.ErrUnsupported }

// listChildren returns nil. Only subreapers need it, and this system has none.
func listChildren(int) []int { return nil }
