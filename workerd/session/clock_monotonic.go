//go:build darwin || freebsd

package session

import "golang.org/x/sys/unix"

// bootClock is a clock that keeps running while the machine is asleep. On macOS and FreeBSD,
// CLOCK_MONOTONIC does that, and CLOCK_UPTIME does not.
const bootClock = unix.CLOCK_MONOTONIC
