//go:build linux

package command

import (
	"fmt"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/proto/pb"
	files "github.com/weirbuild/weir/workerd/internal/jobfiles/jobfilestest"
	"github.com/weirbuild/weir/workerd/internal/process/cgroup"
	"github.com/weirbuild/weir/workerd/internal/trash"
	"github.com/weirbuild/weir/workerd/supervise"
)

// BenchmarkTrue measures a whole job that does nothing and has no checkout: without limits, and with the
// process limit that every root worker has.
func BenchmarkTrue(b *testing.B) {
	for _, pids := range []int64{0, 1000} {
		benchmarkTrue(b, cgroup.Limits{PIDs: pids})
	}
}

func benchmarkTrue(b *testing.B, l cgroup.Limits) {
	for _, m := range modes() {
		b.Run(fmt.Sprintf("%v, pids %d", m, l.PIDs), func(b *testing.B) {
			r := &supervise.Runner{Mode: m}
			b.Cleanup(r.Close)
			e := newExecutor(b, r, func(c *Config) { c.Limits = l })
			spec := script(":")
			for b.Loop() {
				if _, err := e.Run(b.Context(), task(spec), io.Discard); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// BenchmarkRecordOfSources runs the command true in a checkout of 19,000 files, alternately with a
// warm cache and without a cache. It reports the ratio of the median times, which should be at most
// 1.15.
func BenchmarkRecordOfSources(b *testing.B) {
	var names []string
	for i := range 19000 {
		names = append(names, fmt.Sprintf("src/part%d/dir%d/file%d.c", i%20, i%1000, i))
	}
	_, url, commit := serveProject(b, names...)
	// with a trash bin, results do not wait for deletions
	r, bin := &supervise.Runner{Mode: supervise.Subreaper}, trash.New(100, 0, hclog.NewNullLogger())
	b.Cleanup(r.Close)
	w := new(files.Cluster).NewWorker(b, newExecutor(b, r, func(c *Config) { c.Trash = bin }), b.TempDir())
	measure := func(text string, caches ...string) time.Duration {
		spec, start := withCaches(text, caches...), time.Now()
		spec.Git = &pb.GitContext{Url: url, Commits: []string{commit}}
		w.Run(spec).Want(files.Succeeded, "")
		return time.Since(start)
	}
	measure("touch build/output", "build")
	var with, without []time.Duration
	for b.Loop() {
		with, without = append(with, measure("true", "build")), append(without, measure("true"))
	}
	median := func(all []time.Duration) float64 { return slices.Sorted(slices.Values(all))[len(all)/2].Seconds() }
	b.ReportMetric(median(without), "s/without")
	b.ReportMetric(median(with)/median(without), "with/without")
}
