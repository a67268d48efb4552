//go:build linux

package runc

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/process/cgrouptest"
	"github.com/weirbuild/weir/workerd/internal/process/usage"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

func TestMemoryOfContainers(t *testing.T) {
	ordinary := cgrouptest.ProtectWorker(t)
	machine := cgrouptest.SmallMachine(t, 160<<20)
	s := open(t, Config{Dir: t.TempDir()})
	s.home = machine
	root := enginetest.BusyboxTree(t)
	for _, c := range []struct {
		text            string
		limit           int64
		kill            pb.MemoryKill
		lowest, highest int64
	}{
		{cgrouptest.Touch(100), 0, pb.MemoryKill_MEMORY_KILL_UNSPECIFIED, cgrouptest.LeastPeak(100), 130},
		{cgrouptest.FillPageCache(200), 128, pb.MemoryKill_MEMORY_KILL_UNSPECIFIED, 0, 30},
		{cgrouptest.Touch(100), 32, pb.MemoryKill_MEMORY_KILL_OWN_LIMIT, 32, 40},
		{cgrouptest.Touch(200), 0, pb.MemoryKill_MEMORY_KILL_MACHINE, 100, 170},
		{cgrouptest.Touch(200), 512, pb.MemoryKill_MEMORY_KILL_MACHINE, 100, 170},
	} {
		command := container.Command{Argv: []string{"/bin/sh", "-c", "cat /proc/self/oom_score_adj; " + c.text}, Env: []string{"PATH=/bin"}, Dir: "/"}
		command.Limits.Memory = c.limit << 20
		command.IsMemoryReserved = c.limit == 128
		meter := new(usage.Meter)
		var out bytes.Buffer
		exit, err := s.Run(usage.WithMeter(t.Context(), meter), root, command, &out)
		if err != nil || exit.MemoryKill() != c.kill || (exit.Code != 0) != exit.HadMemoryKill() {
			t.Errorf("%s within %d MiB: %+v, %v, %q; want %v", c.text, c.limit, exit, err, &out, c.kill)
		}
		var score int
		if _, err := fmt.Sscan(out.String(), &score); err != nil || score > ordinary || (score < ordinary) != command.IsMemoryReserved {
			t.Errorf("the score within %d MiB: %q", c.limit, &out)
		}
		used := meter.Total()
		if peak := used.GetPeakMemoryBytes() >> 20; peak < c.lowest || peak > c.highest || used.GetCpuMs() == 0 {
			t.Errorf("%s within %d MiB: %d MiB in %d ms, want %d to %d MiB", c.text, c.limit, peak, used.GetCpuMs(), c.lowest, c.highest)
		}
	}
}
