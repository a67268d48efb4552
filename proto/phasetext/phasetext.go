// Package phasetext says where an attempt's time went, in the same words in logs, commands and web pages.
package phasetext

import (
	"strings"
	"time"

	"github.com/weirbuild/weir/proto/pb"
)

// Format returns a line such as "waiting 12ms, fetching 1.3s, running 2m5s".
func Format(phases []*pb.Phase) string {
	parts := make([]string, len(phases))
	for i, p := range phases {
		d := time.Duration(p.GetDurationMs()) * time.Millisecond
		switch {
		case d >= time.Minute:
			d = d.Round(time.Second)
		case d >= time.Second:
			d = d.Round(100 * time.Millisecond)
		}
		parts[i] = p.GetName() + " " + d.String()
	}
	return strings.Join(parts, ", ")
}
