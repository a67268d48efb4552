package poolreport

import (
	"cmp"
	"fmt"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/pb"
)

// Limits on the rows shown in a table, and on the findings shown after the table of workers. The
// report itself may have more.
const (
	namesShown    = 10
	workersShown  = 20
	findingsShown = 10
)

// Table is a section of a report. Its first column names the rows, and an empty cell means "unknown".
type Table struct {
	Title   string
	Note    string // explains the columns
	Empty   string // text to show instead of the table if it has no rows
	Columns []ui.Column
	Rows    [][]string
	Total   int64 // rows that there would be without a limit
}

// DescribeOmitted says how many rows are left out, or returns "".
func (t Table) DescribeOmitted() string {
	if t.Total <= int64(len(t.Rows)) {
		return ""
	}
	return fmt.Sprintf("These are the first %d of %d.", len(t.Rows), t.Total)
}

// ClientTable returns the table of how much of the pool each client used.
func (r Report) ClientTable() Table {
	t := Table{
		Title: "Clients", Total: r.ClientCount,
		Columns: []ui.Column{
			{Title: "CLIENT", Room: 16},
			{Title: "JOBS"},
			{Title: "SLOT TIME"},
			{Title: "USED"},
			{Title: "SHARE"},
			{Title: "MEDIAN WAIT"},
			{Title: "95% WAIT"},
		},
	}
	for _, c := range r.Clients {
		t.Rows = append(t.Rows, slices.Concat([]string{
			c.Client, formatNumber(c.Jobs), formatSlotTime(c.SlotTimeMs), formatPercent(c.UsedFraction),
			emptyUnless(c.ShareFraction > 0, formatPercent(c.ShareFraction)),
		}, waitCells(c.Waits)))
	}
	if len(r.OnlyClients) == 0 {
		t.Note = "The shares follow from today's rates of these clients. A client may use more than its share while the others need less."
	}
	return t
}

// HourTable says how busy the pool was, by hour or, in a long period, by hour of the day.
func (r Report) HourTable() Table {
	t := Table{
		Title: "By hour", Note: "A wait counts for the hour in which it ended. Hours without jobs are left out.",
		Columns: []ui.Column{
			{Title: "HOUR"},
			{Title: "JOBS RUN"},
			{Title: "MEAN SLOTS"},
			{Title: "PEAK"},
			{Title: "WAITS"},
			{Title: "MEDIAN WAIT"},
			{Title: "95% WAIT"},
		},
	}
	hours := r.ListHours()
	if r.IsLong() {
		t.Title = "By hour of the day"
		hours = r.ListHoursOfDay()
	}
	for _, h := range slices.DeleteFunc(hours, Hour.IsIdle) {
		t.Rows = append(t.Rows, slices.Concat([]string{
			h.Label,
			formatNumber(h.GetJobsRun()),
			fmt.Sprintf("%.1f", h.GetMeanSlots()),
			formatNumber(h.GetPeakSlots()),
			formatNumber(h.GetWaits().GetJobs()),
		}, waitCells(h.GetWaits())))
	}
	return t
}

// TimeTable lists the job names that used the most slot time.
func (r Report) TimeTable() Table {
	t := nameTable(r.NamesByTime, []string{"JOBS", "SLOT TIME", "USUALLY", "FAILED"}, func(n *pb.NameReport) []string {
		return []string{
			formatNumber(n.Jobs), formatSlotTime(n.SlotTimeMs), emptyUnless(n.Runs > n.FailedRuns, formatDuration(n.MedianSuccessMs)),
			emptyUnless(n.Runs > 0, formatPart(n.FailedRuns, n.Runs)),
		}
	})
	t.Title = "Most time"
	t.Total = r.NameCount
	t.Empty = "No job has run."
	return t
}

// MemoryTable lists the job names that used the most memory.
func (r Report) MemoryTable() Table {
	t := nameTable(r.NamesByMemory, []string{"MEASURED", "USUALLY", "AT MOST"}, func(n *pb.NameReport) []string {
		return []string{formatPart(n.MeasuredJobs, n.Jobs), ui.Size(n.MedianMemoryBytes), ui.Size(n.PeakMemoryBytes)}
	})
	t.Title = "Most memory"
	t.Empty = "None of these jobs has a measured peak, which needs about 64 MiB."
	return t
}

// FlakyTable lists the job names with flaky builds. Its last two columns are the ids of a failed
// and a successful job.
func (r Report) FlakyTable() Table {
	t := nameTable(r.FlakyNames, []string{"FLAKY", "FAILED IN", "SUCCEEDED IN"}, func(n *pb.NameReport) []string {
		example := n.GetFlakyExample()
		return []string{formatPart(n.FlakyBuilds, n.RepeatedBuilds), fmt.Sprint(example.GetFailedJob()), fmt.Sprint(example.GetSucceededJob())}
	})
	const same = "with the same source, command, image, variables and labels"
	t.Title = "Flaky"
	t.Total = r.FlakyNameCount
	t.Note = "A build is flaky if it both failed and succeeded " + same + ", unless a broken worker failed it. " +
		"The number after the slash counts the builds that ran more than once. The two jobs are an example."
	t.Empty = "No build both failed and succeeded " + same + ", except on a broken worker."
	return t
}

// RepeatTable says why jobs have started again. Its last column is the id of a job.
func (r Report) RepeatTable() Table {
	t := Table{
		Title: "Repeats", Note: "These attempts were followed by another. \"Succeeded\" counts the jobs that succeeded in the end.",
		Columns: []ui.Column{{Title: "CAUSE", Room: 24}, {Title: "ATTEMPTS"}, {Title: "SUCCEEDED"}, {Title: "LAST JOB"}},
	}
	for _, c := range r.Repeats {
		t.Rows = append(t.Rows, []string{c.Cause, formatNumber(c.Attempts), formatNumber(c.SucceededJobs), fmt.Sprint(c.LastJob)})
	}
	return t
}

// nameTable returns a table whose rows begin with a job name and its origin: the client, and the
// repository or project.
func nameTable(names []*pb.NameReport, titles []string, cells func(*pb.NameReport) []string) Table {
	t := Table{Columns: []ui.Column{{Title: "NAME", Room: 20}, {Title: "FROM", Room: 18}}}
	for _, title := range titles {
		t.Columns = append(t.Columns, ui.Column{Title: title})
	}
	for _, n := range names[:min(len(names), namesShown)] {
		from := n.Client
		if n.Repository != "" {
			from += ": " + ui.ShortRepository(n.Repository)
		} else if n.Project != "" {
			from += ": " + ui.Clean(path.Base(n.Project))
		}
		t.Rows = append(t.Rows, append([]string{Title(n), from}, cells(n)...))
	}
	return t
}

// WorkerTable compares the workers.
func (r Report) WorkerTable() Table {
	t := Table{
		Title: "Workers", Total: r.WorkerCount, Empty: "No job has run.",
		Note: "An error means that the worker was lost, restarted, ran out of memory or could not run the job.",
		Columns: []ui.Column{
			{Title: "WORKER", Room: 14}, {Title: "ATTEMPTS"}, {Title: "ERRORS"}, {Title: "FAILED"}, {Title: "ELSEWHERE"}, {Title: "TIME (RUNS)"},
		},
	}
	if r.canCompareWorkers() {
		t.Note += " The other figures cover the work that other workers ran too: how much of it failed here, " +
			"how often it failed elsewhere, and its duration compared with theirs."
	}
	for _, w := range r.chooseWorkers() {
		t.Rows = append(t.Rows, []string{
			w.Worker, formatNumber(w.Attempts), formatNumber(w.WorkerErrors),
			emptyUnless(w.ComparedAttempts > 0, formatPart(w.ComparedFailures, w.ComparedAttempts)),
			emptyUnless(w.ComparedAttempts > 0, formatPercent(w.ExpectedFailures/float64(w.ComparedAttempts))),
			emptyUnless(w.TimedRuns > 0, fmt.Sprintf("%.2fx (%d)", w.TimeRatio, w.TimedRuns)),
		})
	}
	return t
}

// chooseWorkers returns all workers or, if they are too many, those that stand out and the busiest.
func (r Report) chooseWorkers() []*pb.WorkerReport {
	if len(r.Workers) <= workersShown {
		return r.Workers
	}
	weight := func(w *pb.WorkerReport) int64 {
		if w.FailsMore || w.Slower {
			return math.MaxInt64
		}
		return w.Attempts
	}
	workers := slices.Clone(r.Workers)
	slices.SortStableFunc(workers, func(a, b *pb.WorkerReport) int { return cmp.Compare(weight(b), weight(a)) })
	return workers[:workersShown]
}

// ListWorkerFindings says which workers stand out.
func (r Report) ListWorkerFindings() (findings []string) {
	for _, w := range r.Workers {
		if w.FailsMore {
			findings = append(findings, fmt.Sprintf("%s fails more often: %d of %d attempts failed, where the other workers would have had %.0f.",
				w.Worker, w.ComparedFailures, w.ComparedAttempts, w.ExpectedFailures))
		}
		if w.Slower {
			findings = append(findings,
				fmt.Sprintf("%s is slower: in %d runs, it took %.1f times as long as the other workers.",
					w.Worker, w.TimedRuns, w.TimeRatio))
		}
	}
	if len(findings) > findingsShown {
		return append(findings[:findingsShown], fmt.Sprintf("The report's JSON has %d more findings.", len(findings)-findingsShown))
	}
	return findings
}

// DescribeEqualWorkers returns the text to show if no worker stands out.
func (r Report) DescribeEqualWorkers() string {
	if r.canCompareWorkers() {
		return "These jobs do not show that any worker fails more often or is slower."
	}
	return "No work has run on several workers, so they cannot be compared."
}

func (r Report) canCompareWorkers() bool {
	return slices.ContainsFunc(r.Workers, func(w *pb.WorkerReport) bool { return w.ComparedAttempts > 0 })
}

func waitCells(w *pb.WaitTimes) []string {
	if w.GetJobs() == 0 {
		return []string{"", ""}
	}
	return []string{formatDuration(w.MedianMs), formatDuration(w.P95Ms)}
}

func emptyUnless(known bool, text string) string {
	if known {
		return text
	}
	return ""
}

func formatNumber(n int64) string { return strconv.FormatInt(n, 10) }

func formatPart(part, whole int64) string { return fmt.Sprintf("%d/%d", part, whole) }

// formatPercent formats a fraction as a percentage. A tiny positive fraction is "<1%", never "0%".
func formatPercent(fraction float64) string {
	text := fmt.Sprintf("%.0f%%", 100*fraction)
	if fraction > 0 && strings.HasPrefix(text, "0") {
		return "<1%"
	}
	return text
}

// formatSlotTime formats slot time in hours rather than days, because it is a sum over many slots.
func formatSlotTime(ms int64) string {
	if hours := float64(ms) / float64(time.Hour.Milliseconds()); hours >= 24 {
		return fmt.Sprintf("%.0fh", hours)
	}
	return formatDuration(ms)
}
