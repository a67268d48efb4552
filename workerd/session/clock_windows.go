package session

import (
	"time"

	"golang.org/x/sys/windows"
)

// Boottime returns the time since this machine started, including time asleep.
func Boottime() time.Duration { return windows.DurationSinceBoot() }
