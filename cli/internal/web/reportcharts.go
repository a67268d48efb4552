package web

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/admin/poolreport"
)

const (
	maxHoursCharted = 31 * 24
	maxShareBars    = 10
	barFill         = 0.8 // the fraction of an hour's width that its bar fills
)

// barChart has two bars for each hour, one in front of the other. The template "bar-chart" draws it.
// Positions and sizes are percentages, so that it fits any width without distorting its text.
type barChart struct {
	Title       string
	Front, Back string // labels for the front and the back bars
	Top, Half   string // labels for the top and the middle of the scale
	Line        string // label for the horizontal line; empty if there is no line
	LineY       string
	Width       string // of a bar
	Bars        []barPair
	Ticks       []axisTick
}

type barPair struct {
	X, Text     string
	Front, Back bar
}

type bar struct{ Y, Height string }

type axisTick struct{ X, Text string }

// drawLoadCharts draws the slots in use and the waits by hour, and in a long period also by hour of the day.
func drawLoadCharts(r poolreport.Report) []barChart {
	hours := r.ListHours()
	by := "by hour"
	if len(hours) > maxHoursCharted {
		hours = hours[len(hours)-maxHoursCharted:]
		by = "by hour in the last 31 days"
	}
	charts := []barChart{drawSlotChart(hours, by, r.Slots), drawWaitsChart(hours, by)}
	if r.IsLong() {
		hours = r.ListHoursOfDay()
		by = "by hour of the day"
		charts = append(charts, drawSlotChart(hours, by, r.Slots), drawWaitsChart(hours, by))
	}
	return charts
}

func drawSlotChart(hours []poolreport.Hour, by string, slots int64) barChart {
	top := max(slots, 1)
	for _, h := range hours {
		top = max(top, h.GetPeakSlots())
	}
	top += top % 2
	c := barChart{
		Title: "Slots in use, " + by,
		Front: "mean",
		Back:  "peak",
		Top:   strconv.FormatInt(top, 10),
		Half:  strconv.FormatInt(top/2, 10),
	}
	if slots > 0 {
		c.Line = "the pool's slots now"
		c.LineY = percent(1 - float64(slots)/float64(top))
	}
	c.addBars(hours, func(h poolreport.Hour) (front, back float64, text string) {
		text = fmt.Sprintf("%s: %.1f slots on average, %d at most, by %s", h.Label, h.GetMeanSlots(),
			h.GetPeakSlots(), formatCount(h.GetJobsRun(), "job", "jobs"))
		return h.GetMeanSlots() / float64(top), float64(h.GetPeakSlots()) / float64(top), text
	})
	return c
}

func drawWaitsChart(hours []poolreport.Hour, by string) barChart {
	var longest int64
	for _, h := range hours {
		longest = max(longest, h.GetWaits().GetP95Ms())
	}
	top := roundUpScale(time.Duration(longest) * time.Millisecond)
	c := barChart{Title: "Waits, " + by, Front: "median", Back: "95th percentile", Top: formatTick(top), Half: formatTick(top / 2)}
	c.addBars(hours, func(h poolreport.Hour) (front, back float64, text string) {
		w := h.GetWaits()
		topMs := float64(top.Milliseconds())
		text = fmt.Sprintf("%s: median %s, 95th percentile %s, of %s", h.Label,
			shortDuration(w.GetMedianMs()), shortDuration(w.GetP95Ms()), formatCount(w.GetJobs(), "job", "jobs"))
		return float64(w.GetMedianMs()) / topMs, float64(w.GetP95Ms()) / topMs, text
	})
	return c
}

// addBars adds the bars and the time axis. measure returns the heights of an hour as fractions of the scale.
func (c *barChart) addBars(hours []poolreport.Hour, measure func(poolreport.Hour) (front, back float64, text string)) {
	const minColumns = 12
	columns := max(len(hours), minColumns)
	width := 1 / float64(columns)
	c.Width = percent(barFill * width)
	for i, h := range hours {
		if !h.IsIdle() {
			front, back, text := measure(h)
			c.Bars = append(c.Bars, barPair{percent(float64(i) * width), text, newBar(front), newBar(back)})
		}
	}
	c.Ticks = chooseTicks(hours, columns)
}

// chooseTicks labels a few hours, as many as fit on a phone. If there are several days, it labels midnights.
func chooseTicks(hours []poolreport.Hour, columns int) (ticks []axisTick) {
	const day, midnight = 24, " 00:00"
	first := 0
	step := (columns + 2) / 3
	suffix := ""
	if columns > 3*day {
		first = slices.IndexFunc(hours, func(h poolreport.Hour) bool { return strings.HasSuffix(h.Label, midnight) })
		step = (columns/(4*day) + 1) * day
		suffix = midnight
	}
	for i := max(first, 0); i < min(len(hours), columns*5/6); i += step { // a label needs room to its right
		ticks = append(ticks, axisTick{percent(float64(i) / float64(columns)), strings.TrimSuffix(hours[i].Label, suffix)})
	}
	return ticks
}

func newBar(height float64) bar { return bar{percent(1 - height), percent(height)} }

// shareBar shows the fraction of the slot time that a client used, with a mark at the share that it
// is entitled to.
type shareBar struct {
	Client, Used string
	Share        string // empty: unknown
}

// drawShareBars returns a bar for each of the first clients. It returns nil if there is only one
// client, whose bar would always be full.
func drawShareBars(r poolreport.Report) (bars []shareBar) {
	if len(r.Clients) < 2 {
		return nil
	}
	for _, c := range r.Clients[:min(len(r.Clients), maxShareBars)] {
		b := shareBar{Client: c.Client, Used: percent(c.UsedFraction)}
		if c.ShareFraction > 0 {
			b.Share = percent(c.ShareFraction)
		}
		bars = append(bars, b)
	}
	return bars
}

func percent(fraction float64) string { return fmt.Sprintf("%.2f%%", 100*fraction) }
