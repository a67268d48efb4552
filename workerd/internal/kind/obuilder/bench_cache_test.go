//go:build linux

package obuilder_test

import (
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/container/linux"
	"github.com/weirbuild/weir/workerd/internal/kind/obuilder"
)

const (
	busyCacheBytes = 1_000_000_000
	busyCacheDirs  = 256 // as in opam's download cache
	busySteps      = 200
	busySlots      = 8
)

// BenchmarkBusyCache runs concurrent steps that each add a file to a large cache, and the same steps
// with an empty cache. No file may be lost, the worker may write 50 MB, and the large cache may take
// 1.2 times as long.
func BenchmarkBusyCache(b *testing.B) {
	for _, files := range []int{10_000, 100_000} {
		b.Run(fmt.Sprint(files, "-files"), func(b *testing.B) {
			e := benchEngine(b)
			fillCache(b, e, "large", files)
			var empty, large downloadCosts
			for round := 0; b.Loop(); round++ {
				empty.measureRound(b, e, fmt.Sprint("empty", round), round)
				large.measureRound(b, e, "large", round)
			}
			rounds := float64(b.N)
			b.ReportMetric(float64(large.lost)/rounds, "lost")
			b.ReportMetric(float64(large.written)/1e6/rounds, "MB-written")
			b.ReportMetric(float64(empty.written)/1e6/rounds, "MB-written-empty")
			b.ReportMetric(large.cpu.Seconds()/rounds, "cpu-s")
			b.ReportMetric(empty.cpu.Seconds()/rounds, "cpu-s-empty")
			b.ReportMetric(large.elapsed.Seconds()/rounds, "s")
			b.ReportMetric(large.elapsed.Seconds()/empty.elapsed.Seconds(), "times-empty")
		})
	}
}

func fillCache(b *testing.B, e *linux.Engine, cache string, files int) {
	b.Helper()
	draft, err := e.Store().Cache("", cache, spec.User{})
	testenv.Must(b, err)
	content := make([]byte, busyCacheBytes/files)
	_, _ = rand.Read(content) // never fails
	for i := range files {
		file := fmt.Sprintf("%s/%d/old-%d", draft.Dir(), i%busyCacheDirs, i)
		testenv.Must(b, os.MkdirAll(filepath.Dir(file), 0o755))
		testenv.Must(b, os.WriteFile(file, content, 0o644))
	}
	testenv.Must(b, draft.Commit())
}

// downloadCosts sums up rounds of steps. CPU time and bytes are the worker's, without its containers.
type downloadCosts struct {
	elapsed, cpu time.Duration
	written      int64
	lost         int
}

func (c *downloadCosts) measureRound(b *testing.B, e *linux.Engine, cache string, round int) {
	b.Helper()
	testenv.Must(b, e.Sync())
	cpuBefore, writtenBefore := readOwnUsage(b)
	begun := time.Now()
	var steps errgroup.Group
	steps.SetLimit(busySlots)
	for i := range busySteps {
		download := fmt.Sprintf("mkdir -p /c/%[1]d; head -c 100000 /dev/urandom >/c/%[1]d/new-%[2]d # %[3]s", i, round, cache)
		s, err := spec.Parse(busybox(fmt.Sprintf(`(run (cache (%s (target /c))) (shell %q))`, cache, download)))
		testenv.Must(b, err)
		steps.Go(func() error {
			_, err := obuilder.Builder{Engine: e.Engine}.Build(b.Context(), obuilder.Request{Spec: s}, io.Discard)
			return err
		})
	}
	testenv.Must(b, steps.Wait())
	c.elapsed += time.Since(begun)
	cpu, written := readOwnUsage(b)
	c.cpu += cpu - cpuBefore
	c.written += written - writtenBefore

	draft, err := e.Store().Cache("", cache, spec.User{})
	testenv.Must(b, err)
	kept, err := filepath.Glob(fmt.Sprint(draft.Dir(), "/*/new-", round))
	testenv.Must(b, err)
	testenv.Must(b, draft.Discard())
	c.lost += busySteps - len(kept)
}

// readOwnUsage returns this process's CPU time, and the bytes that it has made the kernel write to disks.
func readOwnUsage(b *testing.B) (cpu time.Duration, written int64) {
	b.Helper()
	const blockBytes = 512
	var usage syscall.Rusage
	testenv.Must(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano()), int64(usage.Oublock) * blockBytes
}
