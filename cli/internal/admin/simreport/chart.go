package simreport

import (
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/go-analyze/charts"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/scheduler/sim"
)

const (
	ChartWidth  = 1000
	ChartHeight = 640
	// chartPoints is the largest number of points in a line.
	chartPoints = 500
	chartLabels = 8
)

// chartFormat returns the format for a file's name.
func chartFormat(file string) (string, error) {
	switch filepath.Ext(file) {
	case ".svg":
		return charts.ChartOutputSVG, nil
	case ".png":
		return charts.ChartOutputPNG, nil
	}
	return "", cmdenv.UsageError("--chart %s: want a file name that ends in .svg or .png", file)
}

// writeChart draws the queue and the busy slots over time, a line for each policy.
func writeChart(file string, seed uint64, policies []sim.Policy, runs []*sim.Measured) error {
	format, err := chartFormat(file)
	if err != nil {
		return err
	}
	var names []string
	longest := 0
	for i, m := range runs {
		names = append(names, policies[i].String())
		longest = max(longest, len(m.Samples))
	}
	every := max((longest+chartPoints-1)/chartPoints, 1)
	p := charts.NewPainter(charts.PainterOptions{OutputFormat: format, Width: ChartWidth, Height: ChartHeight})
	p.FilledRect(0, 0, ChartWidth, ChartHeight, charts.ColorWhite, charts.ColorWhite, 0)
	for i, part := range []struct {
		title string
		limit *float64 // the axis maximum; nil means the largest value
		value func(sim.Sample) float64
	}{
		{fmt.Sprintf("Waiting jobs (seed %d)", seed), nil, func(s sim.Sample) float64 { return float64(s.Queued) }},
		{"Busy slots (percent)", new(100.0), func(s sim.Sample) float64 { return 100 * s.Busy }},
	} {
		box := charts.NewBox(0, i*ChartHeight/2, ChartWidth, (i+1)*ChartHeight/2)
		if err := p.Child(charts.PainterBoxOption(box)).LineChart(charts.LineChartOption{
			Padding:    charts.NewBoxEqual(12),
			Title:      charts.TitleOption{Text: part.title, FontStyle: charts.FontStyle{FontSize: 13}},
			Legend:     charts.LegendOption{SeriesNames: names, Offset: charts.OffsetRight},
			Symbol:     charts.Symbol{Shape: charts.SymbolNone},
			SeriesList: charts.NewSeriesListLine(chartSeries(runs, longest, every, part.value)),
			XAxis:      charts.XAxisOption{Labels: chartTimeLabels(runs, longest, every), LabelCount: chartLabels, BoundaryGap: new(false)},
			YAxis:      []charts.YAxisOption{{Min: new(0.0), Max: part.limit, LabelCount: 6}},
		}); err != nil {
			return fmt.Errorf("draw the chart: %w", err)
		}
	}
	picture, err := p.Bytes()
	if err != nil {
		return fmt.Errorf("draw the chart: %w", err)
	}
	return os.WriteFile(file, picture, 0o644)
}

// chartSeries returns the points to draw for each run. Each point is the mean of several samples. A
// run that has ended has the value 0.
func chartSeries(runs []*sim.Measured, longest, every int, value func(sim.Sample) float64) [][]float64 {
	all := make([][]float64, len(runs))
	for i, m := range runs {
		for from := 0; from < longest; from += every {
			sum := 0.0
			for n := from; n < min(from+every, len(m.Samples)); n++ {
				sum += value(m.Samples[n])
			}
			all[i] = append(all[i], sum/float64(every))
		}
	}
	return all
}

// chartTimeLabels returns the simulated time of each point, as labels for the x axis.
func chartTimeLabels(runs []*sim.Measured, longest, every int) (labels []string) {
	for _, m := range runs {
		if len(m.Samples) < longest {
			continue
		}
		for n := 0; n < longest; n += every {
			labels = append(labels, ui.Short(m.Samples[n].At.Round(time.Minute)))
		}
		break
	}
	return labels
}
