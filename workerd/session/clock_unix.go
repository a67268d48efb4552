//go:build unix

package session

import (
	"time"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/internal/simulated"
)

// Boottime returns the time since this machine started, including time asleep.
func Boottime() time.Duration {
	if simulated.HasFakeClock {
		return time.Duration(time.Now().UnixNano())
	}
	var t unix.Timespec
	if err := unix.ClockGettime(bootClock, &t); err != nil {
		panic("session: read the boot-time clock: " + err.Error()) // every supported system has it
	}
	return time.Duration(t.Nano())
}
