package simreport

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/scheduler/sim"
)

// WorkloadOptions are the flags for simulating a workload.
type WorkloadOptions struct {
	File     string
	Policies []string
	Seeds    int
	Chart    string
}

// parsePolicies parses the --policy flags. Without any, it returns sim.Fixed and sim.Default.
func (o WorkloadOptions) parsePolicies() ([]sim.Policy, error) {
	switch len(o.Policies) {
	case 0:
		return []sim.Policy{sim.Fixed, sim.Default}, nil
	case 1, 2:
	default:
		return nil, cmdenv.UsageError("give --policy once or twice")
	}
	var parsed []sim.Policy
	for _, text := range o.Policies {
		p, err := sim.ParsePolicy(text)
		if err != nil {
			return nil, cmdenv.UsageError("%w", err)
		}
		parsed = append(parsed, p)
	}
	return parsed, nil
}

// Compare simulates the workload under each policy, and prints the results.
func Compare(e *cmdenv.Env, o WorkloadOptions) error {
	policies, err := o.parsePolicies()
	if err != nil {
		return err
	}
	if o.Chart != "" {
		if _, err := chartFormat(o.Chart); err != nil {
			return err
		}
	}
	var w *sim.Workload
	err = e.WithInput(o.File, func(r io.Reader) (err error) {
		w, err = readWholeWorkload(r)
		return err
	})
	if err != nil {
		return cmdenv.UsageError("%w", err)
	}
	if o.Seeds > 0 && o.Seeds < len(w.Seeds) {
		w.Seeds = w.Seeds[:o.Seeds]
	}
	runs, err := simulateAll(w, policies)
	if err != nil {
		return err
	}
	if o.Chart != "" {
		var first []*sim.Measured
		for _, of := range runs {
			first = append(first, of[0])
		}
		if err := writeChart(o.Chart, w.Seeds[0], policies, first); err != nil {
			return err
		}
	}
	return ui.Text{W: e.Stdout, Now: e.Now()}.Print(nil, func(t *ui.Table) { showRuns(t, w, policies, runs) })
}

// readWholeWorkload reads a file of limited size that has one workload and nothing after it.
func readWholeWorkload(r io.Reader) (*sim.Workload, error) {
	const maxBytes = 64 << 20
	text, err := io.ReadAll(io.LimitReader(r, maxBytes+1))
	if err != nil {
		return nil, err
	}
	if len(text) > maxBytes {
		return nil, fmt.Errorf("the workload is too large: the limit is %d MiB", maxBytes>>20)
	}
	w, err := sim.ReadWorkload(bytes.NewReader(text))
	if err == nil && !json.Valid(text) {
		return nil, errors.New("there is more text after the workload's closing brace: put each workload in a file of its own")
	}
	return w, err
}

// simulateAll simulates every seed under every policy, on all cores. The result is [policy][seed].
func simulateAll(w *sim.Workload, policies []sim.Policy) ([][]*sim.Measured, error) {
	var g errgroup.Group
	g.SetLimit(runtime.GOMAXPROCS(0))
	runs := make([][]*sim.Measured, len(policies))
	for i, p := range policies {
		runs[i] = make([]*sim.Measured, len(w.Seeds))
		for n, seed := range w.Seeds {
			g.Go(func() (err error) {
				runs[i][n], err = sim.RunWorkload(w, p, seed)
				return err
			})
		}
	}
	return runs, g.Wait()
}

// figure is a row of the output: how to compute and format a value of a run.
type figure struct {
	name  string
	value func(*sim.Measured) float64
	show  func(float64) string
}

// figureRows returns the rows of the report: the figures of the whole run, and then the waiting times of all
// jobs and of each client.
func figureRows(clients []string) []figure {
	span := func(v float64) string { return ui.Short(time.Duration(v)) }
	percent := func(v float64) string { return fmt.Sprintf("%.1f %%", 100*v) }
	rows := []figure{
		{"jobs", func(m *sim.Measured) float64 { return float64(m.All.Jobs) }, func(v float64) string { return fmt.Sprintf("%.0f", v) }},
		{"makespan", func(m *sim.Measured) float64 { return float64(m.Makespan) }, span},
		{"utilisation", func(m *sim.Measured) float64 { return m.Utilisation }, percent},
		{"machine time", func(m *sim.Measured) float64 { return float64(m.MachineTime) }, span},
		{"cache hits", func(m *sim.Measured) float64 { return float64(m.Hits) / float64(max(m.Hinted, 1)) }, percent},
		{"fairness", func(m *sim.Measured) float64 { return m.Fairness }, func(v float64) string { return fmt.Sprintf("%.3f", v) }},
	}
	waits := func(who string, of func(*sim.Measured) *sim.ClientFigures) {
		rows = append(rows,
			figure{who + " mean wait", func(m *sim.Measured) float64 { return float64(of(m).Mean) }, span},
			figure{who + " p50", func(m *sim.Measured) float64 { return float64(of(m).P50) }, span},
			figure{who + " p95", func(m *sim.Measured) float64 { return float64(of(m).P95) }, span},
			figure{who + " p99", func(m *sim.Measured) float64 { return float64(of(m).P99) }, span})
	}
	waits("all", func(m *sim.Measured) *sim.ClientFigures { return &m.All })
	for _, name := range clients {
		waits(ui.Clip(name, 16), func(m *sim.Measured) *sim.ClientFigures { return m.Clients[name] })
	}
	return rows
}

// showRuns prints the medians over all seeds, and the median of each seed's change from the
// first policy to the second.
func showRuns(t *ui.Table, w *sim.Workload, policies []sim.Policy, runs [][]*sim.Measured) {
	if w.About != "" {
		t.Line("%s", w.About)
	}
	t.Line("medians of %d seeds; the change is the median of each seed's change", len(w.Seeds))
	head := []any{"FIGURE"}
	for _, p := range policies {
		head = append(head, p)
	}
	if len(policies) == 2 {
		head = append(head, "CHANGE")
	}
	t.Row(head...)
	for _, f := range figureRows(slices.Sorted(maps.Keys(runs[0][0].Clients))) {
		cells := []any{f.name}
		for i := range policies {
			cells = append(cells, f.show(medianOf(runs[i], f.value)))
		}
		if len(policies) == 2 {
			cells = append(cells, medianChange(runs, f.value))
		}
		t.Row(cells...)
	}
}

func medianOf(runs []*sim.Measured, value func(*sim.Measured) float64) float64 {
	values := make([]float64, len(runs))
	for i, m := range runs {
		values[i] = value(m)
	}
	return median(values)
}

// medianChange formats the median, over all seeds, of a value's relative change from the first
// policy to the second. It returns "-" if there is nothing to compare.
func medianChange(runs [][]*sim.Measured, value func(*sim.Measured) float64) string {
	var changes []float64
	for n := range runs[0] {
		if was := value(runs[0][n]); was != 0 {
			changes = append(changes, value(runs[1][n])/was-1)
		}
	}
	if len(changes) == 0 {
		return "-"
	}
	return fmt.Sprintf("%+.2f %%", 100*median(changes))
}

func median(values []float64) float64 {
	slices.SortFunc(values, cmp.Compare[float64])
	n := len(values)
	return (values[(n-1)/2] + values[n/2]) / 2
}
