//go:build linux

package bench

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/pb"
)

// measurePeakMemory returns the peak memory use of the worker and its processes during a job.
// Sampling slows the job down, so this run is not timed.
func (c *gitCluster) measurePeakMemory(ctx context.Context, spec *pb.JobSpec) (peakMB float64, err error) {
	sampling, stop := context.WithCancel(ctx)
	var sampler sync.WaitGroup
	sampler.Go(func() {
		for retry.Sleep(sampling, 10*time.Millisecond) == nil {
			peakMB = max(peakMB, residentTreeMB(c.worker.Pid(), listChildren()))
		}
	})
	_, err = c.timeJob(ctx, spec)
	stop()
	sampler.Wait()
	return peakMB, err
}

// residentTreeMB returns the resident memory of a process and its descendants.
func residentTreeMB(pid int, children map[int][]int) float64 {
	total, _ := residentMB(pid) // 0 if the process has ended
	for _, child := range children[pid] {
		total += residentTreeMB(child, children)
	}
	return total
}

// listChildren maps the id of each process on the machine to the ids of its children.
func listChildren() map[int][]int {
	children := map[int][]int{}
	files, _ := filepath.Glob("/proc/[0-9]*/stat") // the pattern is valid
	for _, file := range files {
		raw, _ := os.ReadFile(file) // empty, if the process has ended
		stat := string(raw)
		if after := strings.Fields(stat[strings.LastIndex(stat, ")")+1:]); len(after) > 1 {
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(file)))
			parent, _ := strconv.Atoi(after[1])
			children[parent] = append(children[parent], pid)
		}
	}
	return children
}
