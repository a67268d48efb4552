package client

import (
	"time"

	"github.com/weirbuild/weir/proto/logtime"
	"github.com/weirbuild/weir/proto/pb"
)

// LogTimes returns a function that tells when a byte of d.Data was written, by the worker's clock.
// offset counts from the start of the log, as d.Offset does. ok is false if the request did not ask
// for Times, or if none were recorded, as for jobs that an older release ran.
func LogTimes(d *pb.LogData) func(offset int64) (t time.Time, ok bool) {
	marks, _ := logtime.Decode(d.GetTimes()) // an unknown, newer format is treated as no times
	return marks.At
}
