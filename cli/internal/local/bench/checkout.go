//go:build linux

package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/weirbuild/weir/proto/pb"
)

// measureCheckouts measures the checkout time of a large repository that the worker has already
// cached.
func (b *bench) measureCheckouts(ctx context.Context) (err error) {
	c, err := b.startGitCluster(ctx, "checkout", "--allow-command")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.close()) }()
	if err := b.measureWarmJobs(ctx, c); err != nil {
		return err
	}
	commits := b.largeRepository().commits
	files := b.fullOrQuick(100_000, 1000)
	if _, err := b.measureGrowth(ctx, c, "history", repositorySize{100, commits / 10}, repositorySize{100, commits}); err != nil {
		return err
	}
	wide, err := b.measureGrowth(ctx, c, "files", repositorySize{files / 10, 2}, repositorySize{files, 2})
	if err != nil {
		return err
	}
	return b.measureResultDelay(ctx, c, wide, files)
}

// checkoutRounds is how often each checkout is measured.
func (b *bench) checkoutRounds() int { return b.fullOrQuick(5, 1) }

// checkoutJob returns a job that does nothing in a checkout.
func checkoutJob(r *repository, noHistory bool, commits ...string) *pb.JobSpec {
	spec := trueJob().Spec
	spec.Git = &pb.GitContext{Url: r.url, Commits: commits, NoHistory: noHistory}
	return spec
}

// measureWarmJobs compares jobs whose repository is cached on the worker with a local git clone. It
// alternates between the jobs and the clone.
func (b *bench) measureWarmJobs(ctx context.Context, c *gitCluster) error {
	size := b.largeRepository()
	r, err := c.server.generateRepository(ctx, "large", size)
	if err != nil {
		return err
	}
	rows := []struct {
		name string
		spec *pb.JobSpec
		took sample
	}{
		{name: "warm job with history", spec: checkoutJob(r, false, r.main)},
		{name: "warm job without history", spec: checkoutJob(r, true, r.main)},
		{name: "merge with history", spec: checkoutJob(r, false, r.main, r.topic)},
		{name: "merge without history", spec: checkoutJob(r, true, r.main, r.topic)},
	}
	if _, err := c.timeJob(ctx, rows[0].spec); err != nil { // fills the worker's cache
		return err
	}
	var byHand sample
	for range b.checkoutRounds() {
		for i := range rows {
			took, err := c.timeJob(ctx, rows[i].spec)
			if err != nil {
				return err
			}
			rows[i].took = append(rows[i].took, took)
		}
		took, err := c.timeLocalClone(ctx, r)
		if err != nil {
			return err
		}
		byHand = append(byHand, took)
	}
	detail := fmt.Sprintf("%d files, %d commits; the limit is git clone from a local path, and checkout", size.files, size.commits)
	for _, row := range rows {
		b.printFullSizeFigure(atMostOf(row.name, row.took.quantile(0.5), byHand.quantile(0.5), 1.3, detail))
		detail = ""
	}
	return nil
}

// timeLocalClone times a local git clone, which hard-links the repository's packs, plus the
// checkout.
func (c *gitCluster) timeLocalClone(ctx context.Context, r *repository) (time.Duration, error) {
	if err := c.waitWorkerIdle(ctx); err != nil {
		return 0, err
	}
	dir := filepath.Join(c.Dir, "clone")
	began := time.Now()
	_, err := runGit(ctx, c.Dir, "clone", "--quiet", "--no-checkout", r.dir, "clone")
	if err == nil {
		_, err = runGit(ctx, dir, "checkout", "--quiet", "--detach", r.main)
	}
	return time.Since(began), errors.Join(err, os.RemoveAll(dir))
}

// measureGrowth compares the time and memory of jobs in a small and a large repository, both cached
// on the worker. It returns the large repository.
func (b *bench) measureGrowth(ctx context.Context, c *gitCluster, what string, small, large repositorySize) (r *repository, err error) {
	var took [2]sample
	var peakMB [2]float64
	var jobs [2]*pb.JobSpec
	for i, size := range []repositorySize{small, large} {
		if r, err = c.server.generateRepository(ctx, fmt.Sprint(what, i), size); err != nil {
			return nil, err
		}
		jobs[i] = checkoutJob(r, false, r.main)
		if _, err := c.timeJob(ctx, jobs[i]); err != nil { // fills the worker's cache
			return nil, err
		}
		if peakMB[i], err = c.measurePeakMemory(ctx, jobs[i]); err != nil {
			return nil, err
		}
	}
	for i := range 2 * b.checkoutRounds() {
		one, err := c.timeJob(ctx, jobs[i%2])
		if err != nil {
			return nil, err
		}
		took[i%2] = append(took[i%2], one)
	}
	detail := fmt.Sprintf("%d files and %d commits, against %d and %d", large.files, large.commits, small.files, small.commits)
	b.printFigure(atMostOf("ten times the "+what+", time", took[1].quantile(0.5), took[0].quantile(0.5), 10, detail))
	b.printFigure(atMostNumber("ten times the "+what+", memory", peakMB[1]/peakMB[0], 10, " x",
		fmt.Sprintf("the worker and its processes: %.0f MB against %.0f MB", peakMB[1], peakMB[0])))
	return r, nil
}

// measureResultDelay measures the time from the end of a job's command until the client has the
// result. The command prints the current time, which marks its end.
func (b *bench) measureResultDelay(ctx context.Context, c *gitCluster, r *repository, files int) error {
	spec := checkoutJob(r, false, r.main)
	spec.GetCommand().Argv = []string{"date", "+ended %s%N"}
	var delays sample
	for range b.checkoutRounds() {
		if err := c.waitWorkerIdle(ctx); err != nil {
			return err
		}
		job, err := submitAndFollow(ctx, c.client, &pb.SubmitRequest{Pool: poolName, Spec: spec})
		if err != nil {
			return err
		}
		settled := time.Now()
		var log []byte
		err = c.client.Tail(ctx, &pb.ReadLogRequest{Job: job.Id, Follow: true}, func(d *pb.LogData) error {
			log = append(log, d.Data...)
			return nil
		})
		if err != nil {
			return err
		}
		_, printed, _ := strings.Cut(string(log), "\nended ")
		printed, _, _ = strings.Cut(printed, "\n")
		ended, err := strconv.ParseInt(printed, 10, 64)
		if err != nil {
			return fmt.Errorf("find the end of job %d in its log: %w", job.Id, err)
		}
		delays = append(delays, settled.Sub(time.Unix(0, ended)))
	}
	b.printFigure(atMost("from command's end to result",
		delays.quantile(0.5), 500*time.Millisecond, fmt.Sprintf("%d files in the tree", files)))
	return nil
}
