//go:build linux

package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// measureFiles measures caches, and the transfer of uploads and artifacts.
func (b *bench) measureFiles(ctx context.Context) error {
	for _, program := range []string{"git", "tar", "zstd"} {
		if _, err := exec.LookPath(program); err != nil {
			return fmt.Errorf("%w %s in PATH", errMissingPrerequisite, program)
		}
	}
	if err := b.checkFreeSpace(int64(b.fullOrQuick(18, 2)) << 30); err != nil {
		return err
	}
	if root, err := exec.CommandContext(ctx, "go", "env", "GOROOT").Output(); err != nil {
		b.printNote("the Go builds were skipped: they need go in PATH (%v)", err)
	} else if err := b.measureCaches(ctx, filepath.Join(strings.TrimSpace(string(root)), "bin", "go")); err != nil {
		return err
	}
	return b.measureTransfers(ctx)
}

func (b *bench) checkFreeSpace(bytes int64) error {
	dir, err := b.makeDir("space")
	if err != nil {
		return err
	}
	var disk syscall.Statfs_t
	if err := errors.Join(syscall.Statfs(dir, &disk), os.Remove(dir)); err != nil {
		return fmt.Errorf("measure the free space: %w", err)
	}
	if int64(disk.Bavail)*int64(disk.Bsize) < bytes {
		return fmt.Errorf("%w %d GiB of free space in %s; --dir chooses another directory", errMissingPrerequisite, bytes>>30, b.Dir)
	}
	return nil
}

// filesCluster is three nodes, a client and one real worker at a time.
type filesCluster struct {
	gitCluster // without a git server
	workers    int
}

func (b *bench) startFilesCluster(ctx context.Context) (_ *filesCluster, err error) {
	cluster, err := b.startCluster(ctx, "files", local.Config{Profile: "default"}, &pb.PoolConfig{})
	if err != nil {
		return nil, err
	}
	c := &filesCluster{gitCluster: gitCluster{benchCluster: cluster}}
	if c.client, err = c.Client(c.submit, client.Options{RetryFor: time.Minute}); err == nil {
		err = errors.Join(c.replaceWorker(ctx), c.waitReady(ctx))
	}
	if err != nil {
		return nil, errors.Join(err, c.close())
	}
	return c, nil
}

// replaceWorker stops the current worker, if any, and starts a new worker that has never run a job.
func (c *filesCluster) replaceWorker(ctx context.Context) (err error) {
	if c.worker != nil {
		if err := c.worker.Stop(); err != nil {
			return err
		}
	}
	c.workers++
	name := fmt.Sprint("w", c.workers)
	flags := []string{"--pool", poolName, "--slots", "1", "--log-level", "warn", "--allow-command"}
	if os.Geteuid() == 0 {
		flags = append(flags, "--job-user", "nobody")
	}
	if c.worker, err = c.StartWorker(name, c.workerCap, flags...); err != nil {
		return err
	}
	return pollUntil(ctx, "the new worker to be the only one", func() (bool, error) {
		list, err := c.admin.Admin().ListWorkers(ctx, &pb.ListWorkersRequest{Pool: poolName})
		isAlone := false
		for _, w := range list.GetWorkers() {
			if w.Connected && w.Name != name {
				return false, nil
			}
			isAlone = isAlone || w.Connected
		}
		return isAlone, err
	})
}

// goBuildScript builds packages of the standard library, which needs no network.
const goBuildScript = `GOCACHE=$HOME/go-cache GOENV=off GOFLAGS= GOTOOLCHAIN=local CGO_ENABLED=0 exec "$@"`

// goBuildCommand returns the Go build to measure. At full size it takes about 20 s on two cores
// with an empty cache.
func (b *bench) goBuildCommand(goProgram string) []string {
	packages := []string{"net/http", "go/types", "html/template", "encoding/xml", "database/sql", "testing"}
	switch {
	case b.Smoke:
		packages = []string{"unicode/utf8"}
	case b.Quick:
		packages = []string{"fmt"}
	}
	return append([]string{"/bin/sh", "-c", goBuildScript, "build", goProgram, "build"}, packages...)
}

// measureCaches measures a Go build with a cache: cold, again on that worker, and on new workers.
func (b *bench) measureCaches(ctx context.Context, goProgram string) (err error) {
	c, err := b.startFilesCluster(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.close()) }()
	argv := b.goBuildCommand(goProgram)
	spec := &pb.JobSpec{Kind: &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: argv}}, Caches: []string{"~/go-cache"}}
	cold, err := c.timeJob(ctx, spec)
	if err != nil {
		return err
	}
	saved, err := c.waitCacheSaved(ctx)
	if err != nil {
		return err
	}
	if _, err := c.timeBuildByHand(ctx, argv); err != nil { // fills the cache of the build outside weir
		return err
	}
	var warm, byHand, onNewWorker sample
	for range b.fullOrQuick(5, 1) {
		job, jobErr := c.timeJob(ctx, spec)
		hand, handErr := c.timeBuildByHand(ctx, argv)
		if err := errors.Join(jobErr, handErr); err != nil {
			return err
		}
		warm = append(warm, job)
		byHand = append(byHand, hand)
	}
	second := atMostOf("second Go build with a cache", warm.quantile(0.5), byHand.quantile(0.5), 1.2,
		"the limit is the same build by hand, with a warm cache")
	second.Want += ", plus 1 s"
	second.comparison += " +1s"
	second.Met = second.Value <= 1.2*second.Limit+1
	b.printFigure(second)
	for range b.fullOrQuick(3, 1) {
		if err := c.replaceWorker(ctx); err != nil {
			return err
		}
		took, err := c.timeJob(ctx, spec)
		if err != nil {
			return err
		}
		onNewWorker = append(onNewWorker, took)
	}
	b.printFullSizeFigure(atMostOf("the same on a new worker", onNewWorker.quantile(0.5), cold, 0.2,
		fmt.Sprintf("the limit is the cold build; the cache has %d files and %d MB", saved.Files, saved.Bytes>>20)))
	return nil
}

func (c *filesCluster) waitCacheSaved(ctx context.Context) (saved *pb.SavedCache, err error) {
	err = pollUntil(ctx, "the worker to save the cache", func() (bool, error) {
		list, err := c.admin.Files().ListCaches(ctx, &pb.ListCachesRequest{Pool: poolName})
		if len(list.GetCaches()) > 0 {
			saved = list.Caches[0]
		}
		return saved != nil, err
	})
	return saved, err
}

func (c *filesCluster) timeBuildByHand(ctx context.Context, argv []string) (time.Duration, error) {
	home, err := filepath.Abs(filepath.Join(c.Dir, "by-hand"))
	if err = errors.Join(err, os.MkdirAll(home, 0o755), c.waitWorkerIdle(ctx)); err != nil {
		return 0, err
	}
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Dir = home
	cmd.Env = []string{"HOME=" + home, "TMPDIR=" + home}
	began := time.Now()
	if output, err := cmd.CombinedOutput(); err != nil {
		return 0, fmt.Errorf("build by hand: %w: %s", err, output)
	}
	return time.Since(began), nil
}
