package setup

import (
	"context"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// PredatesFile reports whether the service is running and was started before the file at path last
// changed.
func (s Service) PredatesFile(ctx context.Context, path string) bool {
	text, _ := s.readProperty(ctx, "ExecMainStartTimestampMonotonic") // On an error, ParseInt below fails too.
	startedAt, err1 := strconv.ParseInt(text, 10, 64)
	var file unix.Stat_t
	err2 := unix.Stat(path, &file)
	if err1 != nil || err2 != nil || !s.IsRunning(ctx) {
		return false
	}
	var now unix.Timespec
	if unix.ClockGettime(unix.CLOCK_MONOTONIC, &now) != nil {
		return false
	}
	return time.Since(time.Unix(file.Ctim.Unix())) < time.Duration(now.Nano())-time.Duration(startedAt)*time.Microsecond
}
