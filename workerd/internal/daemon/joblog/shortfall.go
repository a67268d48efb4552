package joblog

import (
	"fmt"

	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

// WarnOfShortfalls returns a warning for each resource of which a job gets less than it asks for.
func WarnOfShortfalls(spec *pb.JobSpec, g *pb.Grant, worker *pb.WorkerResources) (warnings []string) {
	asked := spec.GetLimits()
	allowed := worker.GetStepLimits()
	for _, l := range []struct {
		flag, workerFlag string
		asked, allowed   int64
		format           func(int64) string
	}{
		{
			"--memory",
			"--step-memory",
			asked.GetMemoryBytes(),
			allowed.GetMemoryBytes(),
			func(n int64) string { return bytesize.Size(n).String() },
		},
		{"--cpu", "--step-cpus", asked.GetCpuMillis(), allowed.GetCpuMillis(), func(n int64) string { return fmt.Sprint(float64(n) / 1000) }},
		{"--pids", "--step-pids", asked.GetPids(), allowed.GetPids(), func(n int64) string { return fmt.Sprint(n) }},
	} {
		if l.allowed > 0 && l.asked > l.allowed {
			warnings = append(warnings, fmt.Sprintf("%s %s is lowered to %s, this worker's %s",
				l.flag, l.format(l.asked), l.format(l.allowed), l.workerFlag))
		}
	}
	total := jobkind.TotalMemory(spec)
	all := worker.GetMemoryBytes()
	if g.Reservation != nil && g.Reservation.MemoryBytes == all && total > all {
		who := "the job asks"
		if len(spec.Services) > 0 {
			who = "the job and its services ask"
		}
		warnings = append(warnings, fmt.Sprintf("%s for %s of memory, but the largest suitable worker has %s; the job takes all its slots",
			who, bytesize.Rounded(total), bytesize.Rounded(all)))
	}
	return warnings
}
