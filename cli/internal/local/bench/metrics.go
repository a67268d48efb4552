//go:build linux

package bench

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/local"
)

// committedBy reads the nodes' metrics and sums the commands that each node has committed as
// leader.
func committedBy(ctx context.Context, c *local.Cluster) (t commitTotals, err error) {
	for _, n := range c.Nodes {
		values, err := scrapeMetrics(ctx, n.HTTP)
		if err != nil {
			return t, err
		}
		t.commands += values["weir_raft_commands_committed_total"]
		t.bytes += values["weir_raft_commands_committed_bytes_total"]
	}
	return t, nil
}

// scrapeMetrics reads a node's metrics without labels. It does not check the certificate, because
// this process has just created the cluster.
func scrapeMetrics(ctx context.Context, address string) (map[string]float64, error) {
	transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	defer transport.CloseIdleConnections()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+address+"/metrics", nil)
	if err != nil {
		return nil, err
	}
	resp, err := (&http.Client{Transport: transport, Timeout: 10 * time.Second}).Do(req)
	if err != nil {
		return nil, fmt.Errorf("read metrics: %w", err)
	}
	defer resp.Body.Close()
	return parseMetrics(resp.Body)
}

func parseMetrics(r io.Reader) (map[string]float64, error) {
	values := map[string]float64{}
	lines := bufio.NewScanner(r)
	for lines.Scan() {
		name, value, ok := strings.Cut(lines.Text(), " ")
		if !ok || strings.HasPrefix(name, "#") {
			continue
		}
		if v, err := strconv.ParseFloat(value, 64); err == nil {
			values[name] = v
		}
	}
	return values, lines.Err()
}

// processCPU is the CPU time of one process.
type processCPU struct {
	name string
	pid  int
	cpu  time.Duration
}

// cpuUsage is the CPU time of some processes: their totals when a run starts, or the time
// per job as returned by perJob.
type cpuUsage []processCPU

func startCPUUsage(c *local.Cluster) cpuUsage {
	var all cpuUsage
	for _, n := range c.Nodes {
		all.addProcess(n.Name, n.Process.Pid())
	}
	return all
}

func (c *cpuUsage) addProcess(name string, pid int) {
	cpu, _ := cpuTime(pid) // 0 if the process is gone
	*c = append(*c, processCPU{name, pid, cpu})
}

// perJob returns the time that each process has used since it was added, divided by jobs.
func (c cpuUsage) perJob(jobs int) cpuUsage {
	spent := make(cpuUsage, len(c))
	for i, p := range c {
		now, _ := cpuTime(p.pid)
		spent[i] = processCPU{p.name, p.pid, (now - p.cpu) / time.Duration(jobs)}
	}
	return spent
}

func (c cpuUsage) String() string {
	var total time.Duration
	var parts []string
	for _, p := range c {
		total += p.cpu
		parts = append(parts, fmt.Sprintf("%s %v", p.name, p.cpu.Round(time.Microsecond)))
	}
	return fmt.Sprintf("%v (%s)", total.Round(time.Microsecond), strings.Join(parts, ", "))
}
