package web

import (
	"fmt"
	"html/template"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/cli/internal/web/feed"
)

// The size of a chart's viewBox. The browser scales it to fit.
const (
	chartWidth  = 180
	chartHeight = 26
)

// drawWaitChart draws how long jobs waited over the last few hours, with a text alternative. Each bar covers
// a few minutes and shows the longest wait in that time.
func drawWaitChart(waits []feed.Wait, since int64, now time.Time) template.HTML {
	begin := now.Add(-feed.Span).UnixMilli()
	var longest, jobs, sum int64
	for _, w := range waits {
		if w.At >= begin {
			longest = max(longest, w.Longest)
			jobs += w.Jobs
			sum += w.Sum
		}
	}
	if jobs == 0 {
		return `–`
	}
	var path strings.Builder
	for _, w := range waits {
		if w.At < begin {
			continue
		}
		x := float64(w.At-begin) / float64(feed.Span.Milliseconds()) * chartWidth
		high := 1 + float64(w.Longest)/float64(max(longest, 1))*(chartHeight-2)
		fmt.Fprintf(&path, "M%.1f %dv-%.1f", x+1.5, chartHeight, high)
	}
	known := "in the last 3 hours"
	if since > begin {
		known = "in the last " + shortDuration(now.UnixMilli()-since)
	}
	text := fmt.Sprintf("on average %s, at most %s %s", shortDuration(sum/jobs), shortDuration(longest), known)
	// Safe as HTML: only numbers and fixed words are inserted.
	return template.HTML(
		fmt.Sprintf(
			`<svg class="chart" viewBox="0 0 %d %d" role="img" aria-label="%s"><title>%s</title><path d="%s"/></svg> <span class="nums">%s<span class="wide note"> on average, highest bar %s</span></span>`,
			chartWidth, chartHeight, text, text, path.String(), shortDuration(sum/jobs), shortDuration(longest)))
}

func shortDuration(ms int64) string { return ui.Short(time.Duration(ms) * time.Millisecond) }
