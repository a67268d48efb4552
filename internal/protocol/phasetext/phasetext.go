// Package phasetext formats the duration of an attempt's phases and its resource usage, so that
// logs, commands and web pages use the same words.
package phasetext

import (
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/bytesize"
)

// Phase is a part of an attempt, such as a pb.Phase.
type Phase interface {
	GetName() string
	GetDurationMs() int64
}

// Usage is what an attempt has used, such as a pb.Usage.
type Usage interface {
	GetCpuMs() int64
	GetPeakMemoryBytes() int64
}

// Format returns a line such as "waiting 12ms, fetching 1.3s, running 2m5s".
func Format[P Phase](phases []P) string {
	parts := make([]string, len(phases))
	for i, p := range phases {
		parts[i] = p.GetName() + " " + formatMillis(p.GetDurationMs())
	}
	return strings.Join(parts, ", ")
}

// FormatUsage returns a line such as "processor time 7m2s, peak memory 1.2GiB". It leaves out
// values that are unknown.
func FormatUsage(u Usage) string {
	var parts []string
	if ms := u.GetCpuMs(); ms > 0 {
		parts = append(parts, "processor time "+formatMillis(ms))
	}
	if peak := u.GetPeakMemoryBytes(); peak > 0 {
		parts = append(parts, "peak memory "+bytesize.Rounded(peak))
	}
	return strings.Join(parts, ", ")
}

// FormatWithUsage joins Format and FormatUsage.
func FormatWithUsage[P Phase](phases []P, u Usage) string {
	return strings.Trim(Format(phases)+"; "+FormatUsage(u), "; ")
}

func formatMillis(ms int64) string {
	d := time.Duration(ms) * time.Millisecond
	switch {
	case d >= time.Minute:
		d = d.Round(time.Second)
	case d >= time.Second:
		d = d.Round(100 * time.Millisecond)
	}
	return d.String()
}
