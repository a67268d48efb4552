//go:build linux && !quick

package streamtest

import (
	"bufio"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
)

// arrivalWatcher prints a line whenever a file in its directory has been written.
const arrivalWatcher = `import ctypes, os
libc = ctypes.CDLL(None)
fd = libc.inotify_init()
libc.inotify_add_watch(fd, b".", 8)
while os.write(1, b"\n"): os.read(fd, 4096)`

func BenchmarkLiveEdits(b *testing.B) {
	testenv.Need(b, "python3", "python3")
	cluster := startWorld(b, 3, 2)
	limits := map[int]time.Duration{100: 100 * time.Millisecond, 19_000: 300 * time.Millisecond}
	for _, files := range []int{100, 19_000} {
		b.Run(fmt.Sprint(files, "-files"), func(b *testing.B) {
			w := cluster.inLargeTree(b, files, 10)
			c := w.command(w.Binary, "exec", "--live", "--", "python3", "-c", arrivalWatcher)
			out, err := c.StdoutPipe()
			w.Must(err)
			w.Must(c.Start())
			defer awaitExitCode(c)
			defer func() { w.Must(c.Process.Signal(os.Interrupt)) }()
			arrivals := bufio.NewScanner(out)
			arrivals.Scan()
			b.ReportMetric(0, "ns/op")
			saves := map[string]func(i int) string{
				"edit": func(int) string { return "edited" },
				"new":  func(i int) string { return fmt.Sprint("new", i) },
			}
			for kind, chooseName := range saves {
				median := w.measureArrival(arrivals, chooseName)
				// Log the result too, because a failed benchmark prints no metrics.
				b.Logf("%s: %v", kind, median)
				b.ReportMetric(median.Seconds()*1000, "ms/"+kind)
				if median > limits[files] {
					b.Errorf("a save (%s) arrives after %v; the limit is %v", kind, median, limits[files])
				}
			}
			share := w.measureIdleShare(c.Process.Pid)
			b.Logf("idle: %.1f %%", share*100)
			b.ReportMetric(share*100, "%-idle")
			if share >= 0.01 {
				b.Errorf("the idle client takes %.1f %% of a core; the limit is 1 %%", share*100)
			}
		})
	}
}

// measureArrival returns the median time from saving a local file until the client gets the line
// that the watcher on the worker prints for it.
func (w *world) measureArrival(arrivals *bufio.Scanner, chooseName func(int) string) time.Duration {
	var times []time.Duration
	for i := range 11 {
		time.Sleep(500 * time.Millisecond) // pause between saves, as a person would
		start := time.Now()
		w.saveFile(".saving", strings.Repeat("line\n", 100+i))
		w.Must(os.Rename(filepath.Join(w.tree, ".saving"), filepath.Join(w.tree, chooseName(i))))
		if !arrivals.Scan() {
			w.Fatal("the watcher has ended")
		}
		times = append(times, time.Since(start))
	}
	slices.Sort(times)
	return times[len(times)/2]
}

// measureIdleShare returns the fraction of a CPU core that a process and its children use while
// idle.
func (w *world) measureIdleShare(pid int) float64 {
	const period, ticksPerSecond = 10 * time.Second, 100
	countTicks := func() int {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		w.Must(err)
		var user, system, childrensUser, childrensSystem int
		_, err = fmt.Sscan(strings.Join(strings.Fields(string(stat))[13:], " "), &user, &system, &childrensUser, &childrensSystem)
		w.Must(err)
		return user + system + childrensUser + childrensSystem
	}
	time.Sleep(time.Second)
	before := countTicks()
	time.Sleep(period)
	return float64(countTicks()-before) / ticksPerSecond / period.Seconds()
}
