//go:build linux

package engines

import (
	"context"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
	"github.com/weirbuild/weir/workerd/internal/diskspace/disktest"
	"github.com/weirbuild/weir/workerd/internal/kind/obuilder"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

// prunerOf returns a disk pruner like a worker's, which reads its number of jobs from running.
func prunerOf(running *atomic.Int32) (*diskspace.Pruner, func(diskspace.Cache)) {
	k := &diskspace.Pruner{Log: hclog.NewNullLogger(), Running: func() int { return int(running.Load()) }}
	return k, func(c diskspace.Cache) { k.Caches = append(k.Caches, c) }
}

// A worker keeps only the configured number of OBuilder results. If they fill the disk, it takes no
// jobs until enough space is free. The results that a running job uses are pruned once that job has
// finished.
func TestPruneOBuilderResults(t *testing.T) {
	testenv.NeedRoot(t)
	testenv.Need(t, "runc", "runc")
	disktest.Disk(t, 64<<20, func(t *testing.T, dir string) {
		var running atomic.Int32
		pruner, addCache := prunerOf(&running)
		x := withFlags(t, "--obuilder-min-free=60", "--obuilder-results=3", "--registry-mirror=docker.io=http://"+enginetest.ServeBusybox(t))
		if err := x.openContainers(workerd.Env{StateDir: dir, Logger: hclog.NewNullLogger(), AddCache: addCache, Feature: func(string) {}}); err != nil {
			t.Fatal(err)
		}
		defer x.Close()
		o := &x.obuilder
		build := func(ctx context.Context, steps string) error {
			s, err := spec.Parse(`((from busybox) (shell /bin/sh -c) ` + steps + `)`)
			if err == nil {
				_, err = obuilder.Builder{Engine: o.engine.Engine}.Build(ctx, obuilder.Request{Spec: s}, io.Discard)
			}
			return err
		}
		for i := range 5 {
			testenv.Must(t, build(t.Context(), fmt.Sprintf(`(run (shell "dd if=/dev/zero of=/f bs=1M count=%d"))`, 1+i)))
		}
		runUntil(t, x.Maintain, func() bool { return o.engine.Count() == 3 })

		ctx, end := context.WithCancel(t.Context())
		defer end()
		running.Store(1)
		ended := make(chan error, 1)
		go func() {
			defer running.Store(0)
			ended <- build(ctx, `(run (shell "dd if=/dev/zero of=/f bs=1M count=40")) (run (shell "sleep 1000"))`)
		}()
		testenv.WaitUntil(t, "the large result", func() bool { return o.engine.Count() == 4 })
		var told []string
		runUntil(t, func(ctx context.Context) {
			pruner.Run(ctx, func() {
				told = append(told, pruner.Why())
				if strings.Contains(pruner.Why(), "waiting for running jobs to end") {
					end()
				}
			})
		}, func() bool { return len(ended) == 1 && pruner.Why() == "" })
		if len(told) != 3 || !strings.Contains(told[0], "60% required: pruning results of OBuilder jobs") || told[2] != "" {
			t.Errorf("told %q", told)
		}
		if free, _, err := diskspace.FreePercent(dir); free < 60 || err != nil {
			t.Errorf("%.1f %% are free, %v", free, err)
		}
	})
}

// Clones that fill the disk of a worker's state are pruned.
func TestPruneClones(t *testing.T) {
	testenv.Slow(t, "makes namespaces or mounts")
	disktest.Disk(t, 4<<20, func(t *testing.T, dir string) {
		pruner, addCache := prunerOf(new(atomic.Int32))
		pruner.MinFree = 1 << 20
		x := withFlags(t)
		defer x.Close()
		env := workerd.Env{WorkDir: t.TempDir(), StateDir: dir, Logger: hclog.NewNullLogger(), AddCache: addCache}
		if _, err := x.Build(env); err != nil {
			t.Fatal(err)
		}
		clone := filepath.Join(dir, "git", "app-0123456789abcdef01234567.git")
		if out, err := exec.Command("git", "init", "--quiet", "--bare", clone).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		disktest.Fill(t, clone)
		why := make(chan string, 10)
		runUntil(t, func(ctx context.Context) { pruner.Run(ctx, func() { why <- pruner.Why() }) }, func() bool { return len(why) == 2 })
		if first, then := testenv.Receive(t, why), testenv.Receive(t, why); !strings.HasSuffix(first, ": pruning git clones") || then != "" {
			t.Errorf("told %q, then %q", first, then)
		}
		if x.source.HasClone("app") {
			t.Error("the clone is there still")
		}
	})
}

// runUntil runs a function until a condition holds.
func runUntil(t *testing.T, run func(context.Context), until func() bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	ended := make(chan struct{})
	go func() { defer close(ended); run(ctx) }()
	for !until() {
		select {
		case <-ctx.Done():
			t.Fatal("it takes too long")
		case <-time.After(5 * time.Millisecond):
		}
	}
	cancel()
	testenv.Receive(t, ended)
}
