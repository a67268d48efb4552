//go:build linux

package command

import (
	"fmt"
	"io"
	"testing"

	"github.com/weirbuild/weir/workerd/internal/container/cgroup"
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
