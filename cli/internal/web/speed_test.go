//go:build linux

package web_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/clustertest"
)

// These benchmarks measure bin/weir web, as a process of its own, in front of three nodes:
//
//	make build && WEIR_TEST_SLOW=1 go test -run '^$' -bench . -benchtime 1x ./cli/internal/web

// startWebProcess starts weir web, and returns a visitor and a function that reports its peak memory.
func startWebProcess(b *testing.B, w *world) (v *visitor, reportMemory func()) {
	cmd := exec.CommandContext(b.Context(), "../../../bin/weir", "web", "--listen", "127.0.0.1:0", "--base-url", "http://ci.example.org", "--public")
	cmd.Env = append(os.Environ(), "WEIR_CAPABILITY="+w.Admin.Reveal())
	said, err := cmd.StderrPipe()
	w.must(err)
	if err := cmd.Start(); err != nil {
		b.Fatalf("%v: run make build first", err)
	}
	b.Cleanup(func() { _ = cmd.Wait() })
	line, err := bufio.NewReader(said).ReadString('\n')
	w.must(err)
	_, address, _ := strings.Cut(strings.TrimSpace(line), " on ")
	b.ReportMetric(0, "ns/op")
	return w.newVisitor("http://" + address), func() {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", cmd.Process.Pid))
		w.must(err)
		b.ReportMetric(parseNumber(w, status, "VmHWM:")*1024/1e6, "MB-peak")
	}
}

// parseNumber returns the number on the line that begins with name.
func parseNumber(w *world, text []byte, name string) float64 {
	found := regexp.MustCompile(`(?m)^` + name + `\s+(\d+)`).FindSubmatch(text)
	if found == nil {
		w.t.Fatalf("no %s in %s", name, text)
	}
	n, err := strconv.ParseFloat(string(found[1]), 64)
	w.must(err)
	return n
}

// reportLatency reports how long a request takes. The response must contain want.
func reportLatency(b *testing.B, v *visitor, name, path, want string) {
	began := time.Now()
	code, _, text := v.request(path, nil)
	b.ReportMetric(time.Since(began).Seconds()*1000, "ms-"+name)
	if code != http.StatusOK || !strings.Contains(text, want) {
		b.Fatalf("%s: %d, without %q: %.4000s", path, code, want, text)
	}
}

// BenchmarkFirstPage asks a new process for each page once, while 100,000 jobs wait.
func BenchmarkFirstPage(b *testing.B) {
	const jobs = 100_000
	w := startCluster(b, 3)
	w.StartWorker(w.NewPool("full", &pb.PoolConfig{MaxQueuedPerClient: jobs}), "full", "w2", 4, w.builds)
	ci := w.Client(w.NewClient("ci"))
	var g errgroup.Group
	g.SetLimit(200)
	for i := range jobs {
		g.Go(func() error {
			spec := clustertest.Job("hold", "full")
			spec.CacheHint = fmt.Sprint("hint-", i%100)
			_, err := ci.Submit(b.Context(), &pb.SubmitRequest{Pool: "full", Spec: spec})
			return err
		})
	}
	w.must(g.Wait())
	v, _ := startWebProcess(b, w)
	reportLatency(b, v, "overview", "/", "waiting jobs")
	reportLatency(b, v, "jobs", "/jobs", "Older jobs")
	reportLatency(b, v, "pool", "/pool/full", "hint-")
	reportLatency(b, v, "job", "/job/99999", "Waiting")
	reportLatency(b, v, "search", "/jobs?cache-hint=none", "No job matches")
}

// BenchmarkViewers has 500 viewers follow a log of 200 lines a second, for 4,000 lines.
func BenchmarkViewers(b *testing.B) {
	w := startCluster(b, 3)
	id := w.submit(w.NewClient("ci"), clustertest.Job("stream", "viewers"))
	w.Wait("the build to start", func() bool { return len(w.builds.Started()) > 0 })
	v, reportMemory := startWebProcess(b, w)
	for range 500 {
		v.request(fmt.Sprint("/job/", id), nil)
	}
	var g errgroup.Group
	for range 500 {
		g.Go(func() error { return followLogEvents(b.Context(), fmt.Sprint(v.at, "/job/", id, "/follow"), 4000) })
	}
	w.must(followLogEvents(b.Context(), fmt.Sprint(v.at, "/job/", id, "/follow"), 2000)) // wait for half of the lines
	// no need to verify: the node runs in this process
	own := http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	reply, err := own.Get("https://" + w.Leader().Server.HTTPAddress() + "/metrics")
	w.must(err)
	defer reply.Body.Close()
	metrics, err := io.ReadAll(reply.Body)
	w.must(err)
	b.ReportMetric(parseNumber(w, metrics, "weir_logs_readers"), "streams-at-leader")
	w.must(g.Wait())
	reportMemory()
}

// followLogEvents reads a log's events until the log has grown by the given number of lines.
func followLogEvents(ctx context.Context, address string, lines int) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return err
	}
	r.Host = "ci.example.org"
	reply, err := http.DefaultClient.Do(r)
	if err != nil {
		return err
	}
	defer reply.Body.Close()
	for events, first := bufio.NewReader(reply.Body), 0; ; {
		line, err := events.ReadString('\n')
		if err != nil {
			return fmt.Errorf("follow the log: %s: %w", reply.Status, err)
		}
		n, _ := strconv.Atoi(strings.TrimSpace(strings.TrimPrefix(line, "id: "))) // 0 if the line is not an id field
		if first == 0 {
			first = n
		} else if n >= first+lines {
			return nil
		}
	}
}

// BenchmarkLargeLog opens a log of 256 MiB and 14 million lines for the first time.
func BenchmarkLargeLog(b *testing.B) {
	w := startCluster(b, 3)
	id := w.submit(w.NewClient("ci"), clustertest.Job("ok", fmt.Sprint(256<<20-4096)))
	w.waitForCompleteLog(id)
	v, reportMemory := startWebProcess(b, w)
	job := fmt.Sprint("/job/", id)
	reportLatency(b, v, "end-shown", job, "Job succeeded")
	reportLatency(b, v, "then-numbered", job+"/lines?from=13000000", `"n":13000000`)
	reportLatency(b, v, "scroll", job+"/lines?from=1000000", `"n":1000000`)
	reportLatency(b, v, "search", job+"/find?q=succeeded", "1 line")
	reportMemory()
}
