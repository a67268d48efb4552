package supervise

import (
	"context"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/workerd/internal/container/cgroup"
)

// The pauses between samples grow from the first to the last of these. They also keep the samples' own time below
// one part in sampleCostRatio, unless that needs more than slowestSampleInterval.
const (
	firstSampleInterval   = 50 * time.Millisecond
	lastSampleInterval    = 250 * time.Millisecond
	slowestSampleInterval = 2 * time.Second
	sampleCostRatio       = 100
)

// residentNoise is how much of a process's resident memory may be programs and libraries. The kernel's peak of
// a command's first process also includes the supervisor's size from before exec.
const residentNoise = 64 << 20

// memorySampler finds the peak of a command's memory. The kernel's own peaks would not do: that of a cgroup
// includes the page cache, and that of a process includes the files that it has mapped.
type memorySampler struct {
	supervisor int    // whose descendants are the command's processes
	group      string // see Command.MemoryGroup

	peak   int64
	mapped int64 // the most that one process has had of mapped files
}

// sampleMemory samples until stop is called, which returns the peak in bytes; 0: unknown. stop gets the largest
// resident size that one process has had.
func sampleMemory(supervisor int, group string) (stop func(largestResident int64) int64) {
	s := &memorySampler{supervisor: supervisor, group: group}
	ctx, cancel := context.WithCancel(context.Background())
	var sampling sync.WaitGroup
	sampling.Go(func() {
		for age, pause := time.Duration(0), firstSampleInterval; retry.Sleep(ctx, pause) == nil; {
			begun := time.Now()
			s.takeSample()
			age += pause
			pause = min(max(age/4, firstSampleInterval), lastSampleInterval)
			pause = max(pause, min(time.Since(begun)*sampleCostRatio, slowestSampleInterval))
		}
	})
	return func(largestResident int64) int64 {
		cancel()
		sampling.Wait()
		if largestResident > residentNoise && s.mapped < residentNoise { // it shows a peak between two samples
			return max(s.peak, largestResident-s.mapped)
		}
		if s.peak < residentNoise { // the samples may have missed many times as much
			return 0
		}
		return s.peak
	}
}

func (s *memorySampler) takeSample() {
	pids := listChildren(s.supervisor)
	var total int64
	for i := 0; i < len(pids); i++ {
		pids = append(pids, listChildren(pids[i])...)
		status := readProcessFile(pids[i], "status")
		total += findKibibytes(status, "RssAnon") + findKibibytes(status, "RssShmem") + findKibibytes(status, "VmSwap")
		s.mapped = max(s.mapped, findKibibytes(status, "RssFile"))
	}
	if s.group != "" {
		if used, err := cgroup.Here().UsedMemory(s.group); err == nil { // it also knows the files in a tmpfs
			s.peak = max(s.peak, used)
			return
		}
	}
	if total > s.peak && total > residentNoise && len(pids) > 1 {
		total = sumShares(pids) // only now, since it is slow
	}
	s.peak = max(s.peak, total)
}

// sumShares returns the memory of processes, in which a page that several share after a fork counts once.
func sumShares(pids []int) (total int64) {
	for _, pid := range pids {
		if shares := readProcessFile(pid, "smaps_rollup"); strings.Contains(shares, "\nPss_Anon:") {
			total += findKibibytes(shares, "Pss_Anon") + findKibibytes(shares, "Pss_Shmem") + findKibibytes(shares, "SwapPss")
		} else { // before Linux 5.3, or if the process forbids it
			total += findKibibytes(readProcessFile(pid, "status"), "RssAnon")
		}
	}
	return total
}

// readProcessFile returns "" if the process has ended.
func readProcessFile(pid int, name string) string {
	text, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/" + name)
	return string(text)
}

// findKibibytes returns the bytes of a line such as "RssAnon:  12 kB"; 0 if there is none.
func findKibibytes(text, key string) int64 {
	_, rest, _ := strings.Cut(text, "\n"+key+":")
	number, _, _ := strings.Cut(rest, "kB")
	n, _ := strconv.ParseInt(strings.TrimSpace(number), 10, 64)
	return n << 10
}
