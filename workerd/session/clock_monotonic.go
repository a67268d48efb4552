//go:build darwin || freebsd

package session

import "golang.org/x/sys/unix"

// bootClock counts sleep on these systems, unlike CLOCK_UPTIME.
const bootClock = unix.CLOCK_MONOTONIC
