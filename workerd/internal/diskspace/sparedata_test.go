//go:build linux && !quick

package diskspace_test

import (
	"context"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/workerd/internal/diskspace"
	"github.com/weirbuild/weir/workerd/internal/diskspace/disktest"
)

func TestSpareDataGoesBeforeCachesAndStopsNoJob(t *testing.T) {
	disktest.Disk(t, 1<<20, func(t *testing.T, dir string) {
		// The room is asked for by the spare data itself, or by a cache on its disk.
		for minFree, freePercent := range map[int64]float64{1 << 19: 0, 0: 50} {
			synctest.Test(t, func(t *testing.T) {
				spare := disktest.Fill(t, dir)
				s := &fakeCache{dir: dir}
				s.Pruner = &diskspace.Pruner{Log: hclog.NewNullLogger(), Running: s.jobs,
					Caches:    []diskspace.Cache{{Name: "a cache", Dir: dir, FreePercent: freePercent, Prune: s.prune}},
					SpareData: []diskspace.Spare{{Dir: dir, MinFree: minFree, Prune: func(func() bool) bool { return os.Remove(spare) == nil }}}}
				expectRemoval := func(when string) {
					s.expectAfter(t, time.Second, 0)
					if _, err := os.Stat(spare); err == nil {
						t.Fatalf("the spare data stays %s", when)
					}
				}
				ctx, cancel := context.WithCancel(t.Context())
				var running sync.WaitGroup
				defer running.Wait()
				defer cancel()
				running.Go(func() { s.Run(ctx, s.changed) })
				expectRemoval("after the start")

				build := s.StartWatch(dir)
				defer build.Stop()
				disktest.Fill(t, dir)
				expectRemoval("during a build")
				if !build.MakeRoom(ctx, dir) {
					t.Error("a build that has met the spare data would not be repeated")
				}
			})
		}
	})
}
