//go:build linux

package bench

import (
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"
)

// Figure is one line of the table: a measured value and its target.
type Figure struct {
	Section    string  `json:"section"`
	Name       string  `json:"name"`
	Value      float64 `json:"value"`
	Unit       string  `json:"unit"`
	Limit      float64 `json:"limit,omitempty"` // the baseline: the machine's limit, measured in the same run
	Ratio      float64 `json:"ratio,omitempty"` // Value divided by Limit
	Want       string  `json:"want,omitempty"`  // the target; empty if there is none
	Met        bool    `json:"met"`
	Detail     string  `json:"detail,omitempty"`
	measured   string  // for the text output
	comparison string
}

// atMost returns a figure whose target is that the duration got does not exceed limit.
func atMost(name string, got, limit time.Duration, detail string) Figure {
	return Figure{
		Name: name, Value: got.Seconds(), Unit: "s", Want: "<= " + formatDuration(limit), Met: got <= limit, Detail: detail,
		measured: formatDuration(got), comparison: "want <= " + formatDuration(limit),
	}
}

// atMostOf returns a figure whose target is got <= times * limit, where limit is a measured
// baseline.
func atMostOf(name string, got, limit time.Duration, times float64, detail string) Figure {
	ratio := got.Seconds() / limit.Seconds()
	return Figure{
		Name: name, Value: got.Seconds(), Unit: "s", Limit: limit.Seconds(), Ratio: ratio,
		Want: fmt.Sprintf("<= %g x the limit", times), Met: ratio <= times, Detail: detail,
		measured: formatDuration(got), comparison: fmt.Sprintf("%.2f x %s, want <= %g", ratio, formatDuration(limit), times),
	}
}

// shareOf returns a figure whose target is that the rate got reaches a share of the baseline limit.
func shareOf(name string, got, limit float64, unit string, share float64, detail string) Figure {
	ratio := got / limit
	return Figure{
		Name: name, Value: got, Unit: unit, Limit: limit, Ratio: ratio,
		Want: fmt.Sprintf(">= %g of the limit", share), Met: ratio >= share, Detail: detail,
		measured: fmt.Sprintf("%.0f%s", got, unit), comparison: fmt.Sprintf("%.2f of %.0f%s, want >= %g", ratio, limit, unit, share),
	}
}

// atLeast returns a figure whose target is that the rate got reaches least. The figure also shows
// the ratio of got to the baseline limit.
func atLeast(name string, got, least, limit float64, unit, detail string) Figure {
	return Figure{
		Name:       name,
		Value:      got,
		Unit:       unit,
		Limit:      limit,
		Ratio:      got / limit,
		Want:       fmt.Sprintf(">= %g%s", least, unit),
		Met:        got >= least,
		Detail:     detail,
		measured:   fmt.Sprintf("%.0f%s", got, unit),
		comparison: fmt.Sprintf("%.2f of %.0f, want >= %g", got/limit, limit, least),
	}
}

// atMostNumber returns a figure whose target is that the number got does not exceed limit.
func atMostNumber(name string, got, limit float64, unit, detail string) Figure {
	return Figure{
		Name: name, Value: got, Unit: unit, Want: fmt.Sprintf("<= %g%s", limit, unit), Met: got <= limit, Detail: detail,
		measured: formatNumber(got) + unit, comparison: fmt.Sprintf("want <= %g%s", limit, unit),
	}
}

// plainFigure is a figure without a target.
func plainFigure(name string, value float64, unit, measured, detail string) Figure {
	return Figure{Name: name, Value: value, Unit: unit, Met: true, Detail: detail, measured: measured}
}

// medianFigure is the median of a sample, without a target.
func medianFigure(name string, s sample) Figure {
	f := plainFigure(name, s.quantile(0.5).Seconds(), "s", formatDuration(s.quantile(0.5)), "")
	f.comparison = fmt.Sprintf("worst of %d: %s", len(s), formatDuration(s.max()))
	return f
}

// formatDuration rounds a duration to about three digits.
func formatDuration(d time.Duration) string {
	switch {
	case d >= 10*time.Second:
		return d.Round(100 * time.Millisecond).String()
	case d >= time.Second:
		return d.Round(10 * time.Millisecond).String()
	case d >= 100*time.Millisecond:
		return d.Round(time.Millisecond).String()
	}
	return d.Round(10 * time.Microsecond).String()
}

func formatNumber(v float64) string {
	if v != 0 && v < 10 {
		return strconv.FormatFloat(v, 'f', 2, 64)
	}
	return strconv.FormatFloat(v, 'f', 0, 64)
}

// printer shows the figures as they come.
type printer interface {
	printSection(name, what string)
	printFigure(Figure)
	printSummary(missed []string) error
}

// textPrinter prints a table of 80 columns.
type textPrinter struct{ w io.Writer }

func (t textPrinter) printSection(name, what string) { fmt.Fprintf(t.w, "\n%s: %s\n", name, what) }

func (t textPrinter) printFigure(f Figure) {
	verdict := ""
	if f.Want != "" {
		verdict = "met"
		if !f.Met {
			verdict = "MISSED"
		}
	}
	line := fmt.Sprintf("  %-33s %8s  %-27s %s", f.Name, f.measured, f.comparison, verdict)
	fmt.Fprintln(t.w, strings.TrimRight(line, " "))
	if f.Detail != "" {
		fmt.Fprintln(t.w, "    "+f.Detail)
	}
}

func (t textPrinter) printSummary(missed []string) error {
	if len(missed) > 0 {
		fmt.Fprintf(t.w, "\nMISSED:\n  %s\n", strings.Join(missed, "\n  "))
		return nil
	}
	_, err := fmt.Fprintln(t.w, "\nall targets met")
	return err
}

// jsonPrinter prints all figures as one JSON array.
type jsonPrinter struct {
	w   io.Writer
	all []Figure
}

func (p *jsonPrinter) printSection(string, string) {}
func (p *jsonPrinter) printFigure(f Figure)        { p.all = append(p.all, f) }

func (p *jsonPrinter) printSummary([]string) error {
	enc := json.NewEncoder(p.w)
	enc.SetIndent("", "  ")
	enc.SetEscapeHTML(false)
	return enc.Encode(p.all)
}
