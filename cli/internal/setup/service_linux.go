package setup

import (
	"context"
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// PredatesConfig reports whether the service runs, and has started before a configuration was last changed.
func (s Service) PredatesConfig(ctx context.Context, name string) bool {
	text, _ := s.readProperty(ctx, "ExecMainStartTimestampMonotonic") // without it, there is no number
	startedAt, err1 := strconv.ParseInt(text, 10, 64)
	file, err2 := os.Stat(configDir + "/" + name)
	var now unix.Timespec
	if err1 != nil || err2 != nil || !s.IsRunning(ctx) || unix.ClockGettime(unix.CLOCK_MONOTONIC, &now) != nil {
		return false
	}
	return time.Since(file.ModTime()) < time.Duration(now.Nano())-time.Duration(startedAt)*time.Microsecond
}
