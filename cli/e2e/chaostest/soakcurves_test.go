//go:build linux

package chaostest

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

const (
	sampleInterval       = 10 * time.Second
	workerMetricsAddress = "127.0.0.1:7002"
	// maxGrowth is by how much the last third may exceed the second, beyond a quantity's noise.
	maxGrowth = 1.25
)

// quantity is something that must not grow with the number of jobs.
type quantity struct {
	name  string
	noise float64
}

var (
	memoryMiB   = quantity{"memory, MiB", 8}
	goroutines  = quantity{"goroutines", 20}
	descriptors = quantity{"descriptors", 10}
	mountCount  = quantity{"mounts", 4}
	diskMiB     = quantity{"disk, MiB", 16}
	inodes      = quantity{"inodes", 500}
	cpuPerJob   = quantity{"CPU for each job, ms", 5}
)

// requiredCounters must rise in a full run. They show that the load reaches the limits, and shares copies.
var requiredCounters = []string{"weir_jobs_trimmed_total", "weir_logstore_expired_logs_total", "weir_worker_obuilder_pruned_total",
	`weir_worker_obuilder_copies_total{kind="shared"}`}

// curve is a quantity of a host, or the sum for all nodes or gateways, whose roles change.
type curve struct {
	quantity
	of string
}

type sample struct {
	values   map[curve]float64 // for cpuPerJob: the milliseconds since the last sample
	finished int64             // builds since the last sample
}

// curves records what weir's processes use. Only goroutines and counters come from their own metrics.
type curves struct {
	*soak
	begun, last time.Time
	samples     []sample
	finished    int64
	cpuSeconds  map[int]float64            // by pid
	counters    map[string]map[int]float64 // by the metric's name, and pid
}

func newCurves(s *soak) *curves {
	return &curves{soak: s, begun: time.Now(), cpuSeconds: map[int]float64{}, counters: map[string]map[int]float64{}}
}

// takeSample does nothing during a fault, when some processes are missing.
func (c *curves) takeSample() {
	c.last = time.Now()
	if !c.injecting.TryLock() {
		return
	}
	defer c.injecting.Unlock()
	values := map[curve]float64{}
	for _, n := range c.Nodes {
		c.measureProcess(values, "nodes", n.Process.Pid(), c.scrapeServer(n.HTTP))
	}
	for name, p := range c.workers {
		c.measureProcess(values, name, p.Pid(), c.scrapeWorker(name))
	}
	for name, p := range c.gateways.processes {
		c.measureProcess(values, "gateways", p.Pid(), c.scrapeServer(gatewayAddress(name)))
	}
	mounts, err := os.ReadFile("/proc/self/mountinfo")
	c.Must(err)
	values[curve{mountCount, "all"}] = float64(strings.Count(string(mounts), "\n"))
	c.measureDisks(values)
	finished := c.ledger.finished.Load()
	c.samples = append(c.samples, sample{values, finished - c.finished})
	c.finished = finished
}

func (c *curves) measureDisks(values map[curve]float64) {
	const inFlight = 256 << 20 // running builds, and copies that are about to be removed
	for host, d := range c.disks {
		var fs unix.Statfs_t
		c.Must(unix.Statfs(d.dir, &fs))
		values[curve{diskMiB, host}] = float64(fs.Blocks-fs.Bfree) * float64(fs.Bsize) / (1 << 20)
		values[curve{inodes, host}] = float64(fs.Files - fs.Ffree)
		if free := fs.Bavail * uint64(fs.Bsize); host == sharedWorker && free < branchReserve-inFlight {
			c.fail("%s leaves its machine's node only %d MiB: it keeps too many copies of branches", host, free>>20)
		}
	}
}

func (c *curves) measureProcess(values map[curve]float64, of string, pid int, metrics string) {
	const ticksPerSecond = 100
	process, err := procfs.NewProc(pid)
	c.Must(err)
	status, err := process.NewStatus()
	c.Must(err)
	stat, err := process.Stat()
	c.Must(err)
	open, err := process.FileDescriptorsLen()
	c.Must(err)
	values[curve{memoryMiB, of}] += float64(status.RssAnon) / (1 << 20)
	values[curve{descriptors, of}] += float64(open)
	seconds := stat.CPUTime() + float64(stat.CUTime+stat.CSTime)/ticksPerSecond
	values[curve{cpuPerJob, "all"}] += 1000 * (seconds - c.cpuSeconds[pid])
	c.cpuSeconds[pid] = seconds
	if !strings.Contains(metrics, "\ngo_goroutines ") {
		c.fail("the metrics of %s lack go_goroutines, so a leak would go unnoticed", of)
	}
	for line := range strings.Lines(metrics) {
		name, text, _ := strings.Cut(strings.TrimSpace(line), " ")
		value, _ := strconv.ParseFloat(text, 64) // Only comments and labels with spaces fail.
		if name == "go_goroutines" {
			values[curve{goroutines, of}] += value
		} else if slices.Contains(requiredCounters, name) {
			if c.counters[name] == nil {
				c.counters[name] = map[int]float64{}
			}
			c.counters[name][pid] = value
		}
	}
}

func (c *curves) scrapeServer(address string) string {
	transport := &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}} // the test has started the server
	reply, err := (&http.Client{Transport: transport, Timeout: time.Minute}).Get("https://" + address + "/metrics")
	c.Must(err)
	defer reply.Body.Close()
	text, err := io.ReadAll(reply.Body)
	c.Must(err)
	return string(text)
}

func (c *curves) scrapeWorker(name string) string {
	argv := append(hostCommand(machineOf(name)), "busybox", "wget", "-qO-", "http://"+workerMetricsAddress+"/metrics")
	text, err := exec.Command(argv[0], argv[1:]...).Output()
	c.Must(err)
	return string(text)
}

// findLevel returns a curve's level in some samples. Bursts raise most curves for a while, but a leak also
// raises their low points, so the level is the value that a tenth of the samples stay below.
func (k curve) findLevel(samples []sample) float64 {
	var values []float64
	var sum, finished float64
	for _, s := range samples {
		values = append(values, s.values[k])
		sum += s.values[k]
		finished += float64(s.finished)
	}
	if k.quantity == cpuPerJob {
		return sum / finished
	}
	slices.Sort(values)
	return values[len(values)/10]
}

func (k curve) hasGrown(second, last float64) bool {
	noise := k.noise
	switch {
	case k.of == killedWorker: // Its level depends on the time since it was last killed or wiped.
		return false
	case k.of == agedWorker && k.quantity == inodes: // Its store may have the copies of one large push more.
		noise += float64(compilers * repositoryFiles[largeRepository])
	}
	return last > second*maxGrowth+noise
}

func (c *curves) checkAll() {
	third := len(c.samples) / 3
	if third == 0 {
		return
	}
	isJudged := c.last.Sub(c.begun) > fullSoak-time.Minute
	var rows []string
	for k := range c.samples[0].values {
		first, second, last := k.findLevel(c.samples[:third]), k.findLevel(c.samples[third:2*third]), k.findLevel(c.samples[2*third:])
		rows = append(rows, fmt.Sprintf("%-22s %-9s %7.0f %7.0f %7.0f", k.name, k.of, first, second, last))
		if isJudged && k.hasGrown(second, last) {
			c.fail("%s of %s has grown from %.0f in the second third to %.0f in the last", k.name, k.of, second, last)
		}
	}
	slices.Sort(rows)
	c.t.Logf("levels in each third (judged: %v):\n%s", isJudged, strings.Join(rows, "\n"))
	if isJudged && c.ledger.readCount(stopsWithLock) == 0 {
		c.fail("there were no %s", stopsWithLock)
	}
	if isJudged && !*hasReleasedWorkers && c.ledger.readCount(expiredWorkspaces) == 0 {
		c.fail("there were no %s", expiredWorkspaces)
	}
	for _, name := range requiredCounters {
		var sum float64
		for _, count := range c.counters[name] {
			sum += count
		}
		c.t.Logf("%7.0f %s", sum, name)
		if isJudged && sum == 0 {
			c.fail("%s is 0: the load does not test that", name)
		}
	}
}
