package supervise

import (
	"context"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/workerd/internal/process/cgroup"
)

// The pause between memory samples grows from firstSampleInterval to lastSampleInterval. If samples
// are slow, the pause is made sampleCostRatio times as long as a sample, up to
// slowestSampleInterval.
const (
	firstSampleInterval   = 50 * time.Millisecond
	lastSampleInterval    = 250 * time.Millisecond
	slowestSampleInterval = 2 * time.Second
	sampleCostRatio       = 100
)

// residentNoise is how much of a process's resident memory may be programs and libraries rather
// than its own data. The kernel's peak for a command's first process also includes the supervisor's
// size from before exec.
const residentNoise = 64 << 20

// memorySampler finds the peak of a command's memory use by sampling. The kernel's own peak
// counters would not do: a cgroup's includes the page cache, and a process's includes the files
// that it has mapped.
type memorySampler struct {
	supervisor int    // pid of the supervisor, whose descendants are the command's processes
	group      string // the cgroup of the command's processes; "": it has none of its own

	peak   int64
	mapped int64 // the most bytes of mapped files that one process has had resident
	faults int64 // the group's page faults at the last sample
}

// sampleMemory samples a command's memory until stop is called. stop takes the largest resident
// size that the kernel reports for any one process, and returns the peak in bytes, or 0 if it is
// unknown.
func sampleMemory(supervisor int, group string) (stop func(largestResident int64) int64) {
	s := &memorySampler{supervisor: supervisor, group: group}
	ctx, cancel := context.WithCancel(context.Background())
	var sampling sync.WaitGroup
	sampling.Go(func() {
		for age, pause := time.Duration(0), firstSampleInterval; retry.Sleep(ctx, alignPause(pause)) == nil; {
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
		if largestResident > residentNoise && s.mapped < residentNoise {
			// The kernel's figure also catches a peak between two samples.
			return max(s.peak, largestResident-s.mapped)
		}
		if s.peak < residentNoise { // Report a small peak as unknown: the samples may have missed a much larger one.
			return 0
		}
		return s.peak
	}
}

// alignPause shortens the usual pause so that the samplers of all commands wake together, which costs much less.
func alignPause(pause time.Duration) time.Duration {
	if pause != lastSampleInterval {
		return pause
	}
	return time.Until(time.Now().Truncate(pause).Add(pause))
}

func (s *memorySampler) takeSample() {
	if s.group == "" || !s.sampleGroup() {
		s.sampleProcesses()
	}
}

// sampleGroup reports false if the cgroup cannot be read. Its count is better than that of the processes, since it
// includes the files in a tmpfs.
func (s *memorySampler) sampleGroup() bool {
	used, faults, err := machineGroups().UsedMemory(s.group)
	if err != nil {
		return false
	}
	s.peak = max(s.peak, used)
	if faults == 0 || faults != s.faults { // Without a page fault, no process has more of a file resident.
		s.faults = faults
		s.readProcesses()
	}
	return true
}

var machineGroups = sync.OnceValue(cgroup.Here)

// readProcesses updates mapped, and returns the command's processes and the sum of their own memory.
func (s *memorySampler) readProcesses() (pids []int, total int64) {
	pids = listChildren(s.supervisor)
	for i := 0; i < len(pids); i++ {
		pids = append(pids, listChildren(pids[i])...)
		status := readProcessFile(pids[i], "status")
		total += findKibibytes(status, "RssAnon") + findKibibytes(status, "RssShmem") + findKibibytes(status, "VmSwap")
		s.mapped = max(s.mapped, findKibibytes(status, "RssFile"))
	}
	return pids, total
}

func (s *memorySampler) sampleProcesses() {
	pids, total := s.readProcesses()
	if total > s.peak && total > residentNoise && len(pids) > 1 {
		total = sumShares(pids) // sumShares is slow, so use it only for a possible new peak
	}
	s.peak = max(s.peak, total)
}

// sumShares returns the memory of processes, in which a page that several share after a fork counts once.
func sumShares(pids []int) (total int64) {
	for _, pid := range pids {
		if shares := readProcessFile(pid, "smaps_rollup"); strings.Contains(shares, "\nPss_Anon:") {
			total += findKibibytes(shares, "Pss_Anon") + findKibibytes(shares, "Pss_Shmem") + findKibibytes(shares, "SwapPss")
		} else { // No Pss_Anon: Linux is older than 5.3, or the process forbids reading it.
			total += findKibibytes(readProcessFile(pid, "status"), "RssAnon")
		}
	}
	return total
}

// readProcessFile returns the content of /proc/PID/NAME, or "" if the process has ended.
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
