// Package poolreport reads a pool's report from the cluster and puts it into words, which the terminal and
// the web pages share. It computes no figures of its own.
package poolreport

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/pb"
)

// maxHoursListed is the longest period, in hours, for which a report lists each hour separately.
const maxHoursListed = 49

// Report wraps a pool's report with methods that describe it in words.
type Report struct{ *pb.PoolReport }

// Read asks the cluster for a report.
func Read(ctx context.Context, jobs pb.JobServiceClient, req *pb.ReportPoolRequest) (Report, error) {
	r, err := jobs.ReportPool(ctx, req)
	return Report{r}, err
}

// UTCOffsetMinutes returns how far a time's zone is ahead of UTC.
func UTCOffsetMinutes(t time.Time) int32 {
	_, seconds := t.Zone()
	return int32(seconds / 60)
}

// FormatTime formats a time in the report's zone.
func (r Report) FormatTime(ms int64, layout string) string {
	return time.UnixMilli(ms).In(time.FixedZone("", int(r.UtcOffsetMinutes)*60)).Format(layout)
}

// DescribePeriod says what the report covers.
func (r Report) DescribePeriod() string {
	const layout = "2 Jan 2006 15:04"
	zone := "UTC" + strings.TrimPrefix(r.FormatTime(r.NowMs, "Z07:00"), "Z")
	return fmt.Sprintf("%s from %s to %s (%s).",
		count(r.Jobs, "job", "jobs"), r.FormatTime(r.SinceMs, layout), r.FormatTime(r.NowMs, layout), zone)
}

// ListCaveats says what the report leaves out.
func (r Report) ListCaveats() (caveats []string) {
	if r.Shortened {
		caveats = append(caveats, "The period is shorter than requested, because earlier jobs may have been removed. "+
			"The pool's settings --keep-jobs and --keep-for decide how many stay.")
	}
	if len(r.OnlyClients) > 0 {
		caveats = append(caveats, fmt.Sprintf("This covers only the jobs of %s: %s. "+
			"A read capability shows the whole pool, and the clients' shares.",
			ui.Count(len(r.OnlyClients), "client", "clients"), ui.AbbreviateNames(r.OnlyClients)))
	}
	return caveats
}

// DescribeLoad says how busy the pool was in the whole period.
func (r Report) DescribeLoad() string {
	load := r.GetLoad()
	waits := r.GetLoad().GetWaits()
	text := fmt.Sprintf("These jobs used %.1f slots on average, and %d at most.", load.GetMeanSlots(), load.GetPeakSlots())
	if r.Slots > 0 {
		text += fmt.Sprintf(" The pool has %d now.", r.Slots)
	}
	if waits.GetJobs() > 0 {
		text += fmt.Sprintf(" The median wait of %s was %s, and the 95th percentile %s.",
			count(waits.Jobs, "job", "jobs"), formatDuration(waits.MedianMs), formatDuration(waits.P95Ms))
	}
	if waits.GetNotStarted() > 0 {
		text += fmt.Sprintf(" That includes %d that did not start.", waits.NotStarted)
	}
	return text
}

// DescribeFullPool says in one sentence whether jobs waited because the pool was full. It returns "" if the
// report cannot tell.
func (r Report) DescribeFullPool() string {
	waits := r.FullPoolWaits
	if waits == nil {
		return ""
	}
	if waits.WaitTimeMs <= r.GetLoad().GetWaits().GetJobs()*time.Second.Milliseconds() {
		return "Jobs hardly waited, so the pool was large enough."
	}
	if waits.Slots == 0 {
		return "Jobs waited because the pool has no workers."
	}
	size := "today's " + count(waits.Slots, "slot", "slots")
	if r.Slots == 0 {
		size = "the " + count(waits.Slots, "slot", "slots") + " of its peak"
	}
	part := float64(waits.FullTimeMs) / float64(waits.WaitTimeMs)
	if part >= 0.5 {
		return fmt.Sprintf("Jobs waited because the pool was full: for %s of their waiting time, %s had no room for them.",
			formatPercent(part), size)
	}
	return fmt.Sprintf("Jobs waited mostly for labels, limits, caches, pauses or absent workers, not for a full pool: "+
		"for %s of their waiting time, %s had room for them.", formatPercent(1-part), size)
}

// IsLong reports whether the period has too many hours to list them.
func (r Report) IsLong() bool { return len(r.Hours) > maxHoursListed }

// Hour is the load during one hour, or during the same hour of the day across all days.
type Hour struct {
	Label string
	*pb.PoolLoad
}

// ListHours returns the hours of the period.
func (r Report) ListHours() (hours []Hour) {
	for _, h := range r.Hours {
		hours = append(hours, Hour{r.FormatTime(h.SinceMs, "2 Jan 15:04"), h.Load})
	}
	return hours
}

// ListHoursOfDay returns the hours of the day.
func (r Report) ListHoursOfDay() (hours []Hour) {
	for _, h := range r.HoursOfDay {
		hours = append(hours, Hour{fmt.Sprintf("%02d:00", h.Hour), h.Load})
	}
	return hours
}

// IsIdle reports whether no job ran, and no job's wait ended, during the hour.
func (h Hour) IsIdle() bool { return h.GetJobsRun() == 0 && h.GetWaits().GetJobs() == 0 }

// Title is a job's name, or else its command.
func Title(n *pb.NameReport) string { return ui.Clean(cmp.Or(n.Name, n.Command)) }

func count(n int64, one, many string) string { return ui.Count(int(n), one, many) }

func formatDuration(ms int64) string { return ui.Short(time.Duration(ms) * time.Millisecond) }
