package poolreport_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/charmbracelet/x/ansi"

	"github.com/weirbuild/weir/cli/internal/admin/poolreport"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// crowdedReport returns a report with the longest names and the largest numbers, to test the
// layout.
func crowdedReport(hours int) *pb.PoolReport {
	const many, month = 1_000_000, 30 * 24 * 3_600_000
	long, hostile := strings.Repeat("x", 63), "\x1b[2J\r\n"+strings.Repeat("漢", 60)
	waits := &pb.WaitTimes{Jobs: many, NotStarted: 7, MedianMs: month, P95Ms: month}
	load := &pb.PoolLoad{JobsRun: many, MeanSlots: 4095.5, PeakSlots: 40_960, Waits: waits}
	names := []*pb.NameReport{{
		Command: hostile, Client: long, Repository: "https://git.example.org/" + long, Jobs: many, SlotTimeMs: 4096 * month, Runs: many, FailedRuns: many - 1,
		MedianSuccessMs: month, MeasuredJobs: many, MedianMemoryBytes: 1 << 40, PeakMemoryBytes: 1 << 40, RepeatedBuilds: many, FlakyBuilds: many,
		FlakyExample: &pb.FlakyExample{FailedJob: 100 * many, SucceededJob: 100 * many},
	}}
	r := &pb.PoolReport{
		Pool:             long,
		NowMs:            time.Date(2026, time.March, 2, 9, 0, 0, 0, time.UTC).UnixMilli(),
		UtcOffsetMinutes: 345,
		Shortened:        true,
		Jobs:             many,
		Slots:            4096,
		Load:             load,
		FullPoolWaits:    &pb.FullPoolWaits{Slots: 4096, WaitTimeMs: many * month, FullTimeMs: many * month / 4 * 3},
		Repeats:          []*pb.RepeatReport{{Cause: "failed health check", Attempts: many, SucceededJobs: many, LastJob: 100 * many}},
		HoursOfDay:       []*pb.ReportHourOfDay{{Hour: 9, Load: load}},
		Clients:          []*pb.ClientReport{{Client: long, Jobs: many, SlotTimeMs: 4096 * month, UsedFraction: 0.001, ShareFraction: 1, Waits: waits}},
		NamesByTime:      names,
		NamesByMemory:    names,
		FlakyNames:       names,
		NameCount:        many,
		Workers: []*pb.WorkerReport{{
			Worker:           long,
			Attempts:         many,
			WorkerErrors:     many,
			ComparedAttempts: many,
			ComparedFailures: many,
			ExpectedFailures: many,
			TimedRuns:        many,
			TimeRatio:        100,
			FailsMore:        true,
			Slower:           true,
		}},
	}
	for range hours {
		r.Hours = append(r.Hours, &pb.ReportHour{SinceMs: r.NowMs, Load: load})
	}
	return r
}

func printReport(t *testing.T, r *pb.PoolReport) string {
	t.Helper()
	var out strings.Builder
	testenv.Must(t, (ui.Text{W: &out, Whole: true}).Print(r, poolreport.Report{PoolReport: r}.Print))
	return out.String()
}

func TestReportFits80Columns(t *testing.T) {
	for hours, title := range map[int]string{2: "By hour:", 100: "By hour of the day:"} {
		text := printReport(t, crowdedReport(hours))
		for line := range strings.SplitSeq(text, "\n") {
			if ansi.StringWidth(line) > 80 || line != ui.Clean(line) {
				t.Errorf("too wide, or not plain text: %q", line)
			}
		}
		for _, want := range []string{title, "14:45 (UTC+05:45)", "--keep-jobs", "first 1 of 1000000", "<1%", "fails more often", "is slower",
			"the pool was full: for 75% of", "failed health check 1000000"} {
			if !strings.Contains(strings.Join(strings.Fields(text), " "), want) {
				t.Errorf("want %q in:\n%s", want, text)
			}
		}
	}
}

func TestClientsReportSaysWhatItCovers(t *testing.T) {
	r := crowdedReport(1)
	r.OnlyClients, r.Clients[0].ShareFraction = []string{"ada", "ci"}, 0
	if text := printReport(t, r); !strings.Contains(text, "only the jobs of 2 clients: ada, ci.") || strings.Contains(text, "SHARE") {
		t.Errorf("got:\n%s", text)
	}
}

func TestReportListsFewOfManyWorkers(t *testing.T) {
	t.Parallel()
	r := crowdedReport(1)
	for n := range int64(400) {
		r.Workers = append(r.Workers, &pb.WorkerReport{Worker: fmt.Sprint("spot-", n), Attempts: n})
	}
	r.WorkerCount = int64(len(r.Workers))
	text := printReport(t, r)
	if strings.Count(text, "spot-") != 19 || !strings.Contains(text, "spot-399 ") || !strings.Contains(text, "20 of 401") {
		t.Errorf("got:\n%s", text)
	}
}
