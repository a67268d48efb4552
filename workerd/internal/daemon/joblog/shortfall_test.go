package joblog

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
)

func TestShortfallsAreNamed(t *testing.T) {
	open := &pb.WorkerResources{MemoryBytes: 8 << 30}
	limited := &pb.WorkerResources{MemoryBytes: 8 << 30, StepLimits: &pb.Limits{MemoryBytes: 1 << 30, CpuMillis: 1500, Pids: 100}}
	for _, test := range []struct {
		asked    *pb.Limits
		services int
		worker   *pb.WorkerResources
		reserved int64
		want     string
	}{
		{nil, 0, limited, 0, ""},
		{&pb.Limits{MemoryBytes: 1 << 40}, 0, nil, 0, ""},
		{&pb.Limits{MemoryBytes: 8 << 30}, 0, open, 8 << 30, ""},
		{&pb.Limits{MemoryBytes: 1 << 30, CpuMillis: 1500, Pids: 100}, 0, limited, 1 << 30, ""},
		{&pb.Limits{MemoryBytes: 9 << 30}, 0, limited, 1 << 30, "--memory 9GiB is lowered to 1GiB, this worker's --step-memory"},
		{
			&pb.Limits{CpuMillis: 2000, Pids: 200},
			0,
			limited,
			0,
			"--cpu 2 is lowered to 1.5, this worker's --step-cpus\n--pids 200 is lowered to 100, this worker's --step-pids",
		},
		{
			&pb.Limits{MemoryBytes: 6 << 30},
			1,
			open,
			8 << 30,
			"the job and its services ask for 12 GiB of memory, but the largest suitable worker has 8 GiB; the job takes all its slots",
		},
	} {
		g := new(pb.Grant)
		if test.reserved > 0 {
			g.Reservation = &pb.Reservation{MemoryBytes: test.reserved}
		}
		spec := &pb.JobSpec{Limits: test.asked, Services: make([]*pb.Service, test.services)}
		if got := strings.Join(WarnOfShortfalls(spec, g, test.worker), "\n"); got != test.want {
			t.Errorf("%v on %v: the warnings are %q, want %q", test.asked, test.worker, got, test.want)
		}
	}
}
