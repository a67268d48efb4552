//go:build linux

package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/weirbuild/weir/proto/pb"
)

// A build is warm if the daemon has built the same repository before. This benchmark times warm builds through
// weir, from a commit and with the command weir run. The baseline is what a CI runner does without weir: a
// fresh clone and a direct build. A job may take 1.1 times the baseline's median, plus a fixed allowance.
// Direct builds in a reused checkout are reported without a target.
//
// The targets apply only to a full run of the benchmark: in a quick run, printFullSizeFigure leaves them out.

// warmComparison builds one Dockerfile through weir, and directly on the same daemon.
type warmComparison struct {
	*bench
	cluster *gitCluster
	daemon  *engineDaemon
	repo    *repository
	fresh   string // where a direct build clones the repository each time
	kept    string // a checkout that direct builds reuse
	working string // the checkout of weir run
	rounds  int    // how many times each build is timed
	edits   int
}

// timedBuild runs a build in one particular way, and returns how long it took. If edit is true, it
// changes a line first.
type timedBuild func(ctx context.Context, edit bool) (time.Duration, error)

// editedFile is the file in which a line changes.
const editedFile = "notes"

// measureWarmBuilds measures warm builds of a repository with this many files.
func (b *bench) measureWarmBuilds(ctx context.Context, c *gitCluster, daemon *engineDaemon, files, rounds int) (err error) {
	name := fmt.Sprint("files-", files)
	dir := filepath.Join(c.Dir, name)
	w := &warmComparison{bench: b, cluster: c, daemon: daemon, rounds: rounds,
		fresh: filepath.Join(dir, "fresh"), kept: filepath.Join(dir, "kept"), working: filepath.Join(dir, "working")}
	w.repo, err = c.server.generateRepository(ctx, name, repositorySize{files: files, commits: 2}, dockerfileFiles...)
	if err != nil {
		return err
	}
	for _, dir := range []string{w.kept, w.working} {
		if _, err := runGit(ctx, c.Dir, "clone", "--quiet", w.repo.dir, dir); err != nil {
			return err
		}
	}
	title := fmt.Sprint(daemon.name, " ", files)
	if err := w.compareWithFreshClone(ctx, title); err != nil {
		return err
	}

	// compareMatrix measures several jobs of one commit that send their build context to the daemon only once.
	// It is skipped for a daemon whose jobs cannot share a context in that way.
	if err := w.measureKeptCheckout(ctx, title); err != nil || !daemon.sharesContexts {
		return err
	}
	return w.compareMatrix(ctx, title)
}

// warmCases are the changes between builds that are measured.
var warmCases = []struct {
	name string
	edit bool
}{{"same", false}, {"edited", true}}

// compareWithFreshClone times jobs from a commit and from weir run, and compares each with a fresh
// clone and a direct build.
func (w *warmComparison) compareWithFreshClone(ctx context.Context, title string) error {
	builds := []timedBuild{w.timeCommit, w.timeFreshClone, w.timeWeirRun}
	if _, err := w.alternate(ctx, 1, false, builds...); err != nil { // one round without an edit, to fill the caches
		return err
	}
	for _, c := range warmCases {
		medians, err := w.alternate(ctx, w.rounds, c.edit, builds...)
		if err != nil {
			return err
		}
		commit, fresh, run := medians[0], medians[1], medians[2]
		w.printFullSizeFigure(nearFreshClone(title+", "+c.name+", commit", commit, fresh, allowedOverhead+time.Second, w.daemon.builder))
		w.printFullSizeFigure(nearFreshClone(title+", "+c.name+", run", run, fresh, allowedOverhead, w.daemon.builder))
	}
	return nil
}

// measureKeptCheckout times direct builds in a reused checkout. These builds do not alternate with
// others, because buildkitd caches only the context of the last build.
func (w *warmComparison) measureKeptCheckout(ctx context.Context, title string) error {
	// This untimed first build transfers the context to the daemon.
	if _, err := w.alternate(ctx, 1, false, w.timeKeptCheckout); err != nil {
		return err
	}
	for _, c := range warmCases {
		medians, err := w.alternate(ctx, w.rounds, c.edit, w.timeKeptCheckout)
		if err != nil {
			return err
		}
		kept := medians[0]
		detail := w.daemon.builder + " in a kept checkout, without weir"
		w.printFigure(plainFigure(title+", "+c.name+", kept", kept.Seconds(), "s", formatDuration(kept), detail))
	}
	return nil
}

// allowedOverhead is the fixed part of a job's target. A job from a commit is allowed one second more. The
// worker gives a commit's files a modification time that is a whole second, and may wait for that time to
// pass.
const allowedOverhead = 300 * time.Millisecond

// nearFreshClone returns the figure for a job that took the time got. Its target is at most 1.1 times direct,
// the time of a fresh clone and a direct build, plus extra.
func nearFreshClone(name string, got, direct, extra time.Duration, builder string) Figure {
	const times = 1.1
	f := atMostOf(name, got, direct, times, "limit: git clone from a local path, and "+builder)
	// atMostOf knows no fixed allowance, so add it to the texts and judge the result again.
	f.Want += fmt.Sprintf(", plus %.1f s", extra.Seconds())
	f.comparison += fmt.Sprintf(" +%.1fs", extra.Seconds())
	f.Met = (got - extra).Seconds() <= times*direct.Seconds()
	return f
}

// alternate runs the builds in turn for the given number of rounds, and returns the median time of
// each.
func (w *warmComparison) alternate(ctx context.Context, rounds int, edit bool, builds ...timedBuild) (medians []time.Duration, err error) {
	samples := make([]sample, len(builds))
	for range rounds {
		for i, build := range builds {
			if err := w.daemon.waitImagesRemoved(ctx); err != nil {
				return nil, err
			}
			took, err := build(ctx, edit)
			if err != nil {
				return nil, err
			}
			samples[i] = append(samples[i], took)
		}
	}
	for _, times := range samples {
		medians = append(medians, times.quantile(0.5))
	}
	return medians, nil
}

// newLine returns a line that no build has seen, so that weir's builds and the direct builds never
// get cache hits from each other.
func (w *warmComparison) newLine() string {
	w.edits++
	return fmt.Sprintln("edit", w.edits)
}

// prepareCheckout changes a line in a checkout if edit is true, and waits until the machine is quiet.
func (w *warmComparison) prepareCheckout(ctx context.Context, dir string, edit bool) error {
	if edit {
		if err := os.WriteFile(filepath.Join(dir, editedFile), []byte(w.newLine()), 0o644); err != nil {
			return err
		}
	}
	return w.cluster.waitWorkerIdle(ctx)
}

// prepareCommit commits a changed line if edit is true, and waits until the machine is quiet.
func (w *warmComparison) prepareCommit(ctx context.Context, edit bool) (err error) {
	if edit {
		w.repo.main, err = w.repo.commitFile(ctx, editedFile, w.newLine())
	}
	return errors.Join(err, w.cluster.waitWorkerIdle(ctx))
}

func (w *warmComparison) timeKeptCheckout(ctx context.Context, edit bool) (time.Duration, error) {
	if err := w.prepareCheckout(ctx, w.kept, edit); err != nil {
		return 0, err
	}
	began := time.Now()
	err := w.daemon.buildDirectory(ctx, w.kept)
	return time.Since(began), err
}

func (w *warmComparison) timeFreshClone(ctx context.Context, edit bool) (time.Duration, error) {
	if err := errors.Join(os.RemoveAll(w.fresh), w.prepareCommit(ctx, edit)); err != nil {
		return 0, err
	}
	began := time.Now()
	if _, err := runGit(ctx, w.cluster.Dir, "clone", "--quiet", w.repo.dir, w.fresh); err != nil {
		return 0, err
	}
	err := w.daemon.buildDirectory(ctx, w.fresh)
	return time.Since(began), err
}

func (w *warmComparison) timeCommit(ctx context.Context, edit bool) (time.Duration, error) {
	if err := w.prepareCommit(ctx, edit); err != nil {
		return 0, err
	}
	return w.cluster.timeJob(ctx, dockerfileSpec(w.repo))
}

// timeWeirRun times the command weir run, which uploads a working tree and builds it.
func (w *warmComparison) timeWeirRun(ctx context.Context, edit bool) (time.Duration, error) {
	if err := w.prepareCheckout(ctx, w.working, edit); err != nil {
		return 0, err
	}
	cmd := exec.CommandContext(ctx, w.Binary, "run", "--pool", poolName, "--dockerfile", "Dockerfile")
	cmd.Dir = w.working
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + w.cluster.Dir, "WEIR_CAPABILITY=" + w.cluster.submitCap}
	began := time.Now()
	if out, err := cmd.CombinedOutput(); err != nil {
		return 0, fmt.Errorf("weir run: %w: %s", err, out)
	}
	return time.Since(began), nil
}

const benchDockerfile = "FROM scratch\nCOPY packages/0 /first\nCOPY . /src/\n"

// dockerfileFiles are the names and contents of the files that make a generated repository a build context.
var dockerfileFiles = []string{"Dockerfile", benchDockerfile, ".dockerignore", ".git\n", editedFile, "no edit\n"}

// dockerfileSpec returns a job that builds the Dockerfile in the latest commit of repo.
func dockerfileSpec(repo *repository) *pb.JobSpec {
	return &pb.JobSpec{Git: &pb.GitContext{Url: repo.url, Commits: []string{repo.main}},
		Kind: &pb.JobSpec_Docker{Docker: &pb.DockerJob{Dockerfile: &pb.DockerJob_Path{Path: "Dockerfile"}}}}
}
