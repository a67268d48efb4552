//go:build darwin || openbsd

package supervise

import "errors"

func listModes() []Mode { return []Mode{ProcessGroup} }

func becomeReaper() error { return errors.ErrUnsupported }

// listChildren is for subreapers, which this system lacks.
func listChildren(int) []int { return nil }
