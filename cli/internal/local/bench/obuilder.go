//go:build linux

package bench

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"time"

	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/weirbuild/weir/proto/pb"
)

// errMissingPrerequisite means that a section cannot run on this machine.
var errMissingPrerequisite = errors.New("this section needs")

// checkPrerequisites checks that this process runs as root and that the programs are in PATH.
func checkPrerequisites(programs ...string) error {
	if os.Geteuid() != 0 {
		return fmt.Errorf("%w root", errMissingPrerequisite)
	}
	for _, program := range programs {
		if _, err := exec.LookPath(program); err != nil {
			return fmt.Errorf("%w %s in PATH", errMissingPrerequisite, program)
		}
	}
	return nil
}

// measureOBuilder measures OBuilder jobs whose steps are all cached, on a large repository. The
// baseline is to update an existing clone with git fetch, checkout and clean.
func (b *bench) measureOBuilder(ctx context.Context) (err error) {
	if err := checkPrerequisites("git", "runc"); err != nil {
		return err
	}
	registry := httptest.NewServer(http.HandlerFunc(serveEmptyImage))
	defer registry.Close()
	c, err := b.startGitCluster(ctx, "obuilder", "--allow-obuilder")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.close()) }()
	repo, err := c.server.generateRepository(ctx, "large", b.largeRepository())
	if err != nil {
		return err
	}
	kept := filepath.Join(c.Dir, "kept")
	if _, err := runGit(ctx, c.Dir, "clone", "--quiet", repo.dir, kept); err != nil {
		return err
	}
	spec := &pb.JobSpec{Git: &pb.GitContext{Url: repo.url, Commits: []string{repo.main}}, Kind: &pb.JobSpec_Obuilder{Obuilder: &pb.ObuilderJob{
		Spec: fmt.Sprintf("((from %s/empty) (copy (src packages/0) (dst /first)) (copy (src .) (dst /src/) (exclude .git notes)))",
			registry.Listener.Addr())}}}
	byHand := func() error { return updateKeptDir(ctx, kept, spec.Git) }
	got, limit, err := b.compareJobs(ctx, c, spec, func() error { return nil }, byHand)
	if err != nil {
		return err
	}
	b.printFullSizeFigure(atMostOf("cached, the same commit", got, limit, 3, "limit: git fetch, checkout and clean in a kept directory"))
	got, limit, err = b.compareJobs(ctx, c, spec, func() (err error) {
		spec.Git.Commits[0], err = repo.commitFile(ctx, "notes", spec.Git.Commits[0])
		return err
	}, byHand)
	if err != nil {
		return err
	}
	b.printFullSizeFigure(atMostOf("cached, a new commit", got, limit, 3, "the commit changes an excluded file"))
	return nil
}

// compareJobs alternates between running a job and calling byHand, which does the same work without
// weir. It returns the median time of each. It calls prepare before each pair. The first pair fills
// the caches and is not counted.
func (b *bench) compareJobs(
	ctx context.Context,
	c *gitCluster,
	spec *pb.JobSpec,
	prepare, byHand func() error,
) (got, limit time.Duration, err error) {
	var jobs, limits sample
	for range 1 + b.fullOrQuick(5, 1) {
		if err := prepare(); err != nil {
			return 0, 0, err
		}
		took, err := c.timeJob(ctx, spec)
		if err == nil {
			err = c.waitWorkerIdle(ctx)
		}
		if err != nil {
			return 0, 0, err
		}
		began := time.Now()
		if err := byHand(); err != nil {
			return 0, 0, fmt.Errorf("the limit: %w", err)
		}
		jobs = append(jobs, took)
		limits = append(limits, time.Since(began))
	}
	return jobs[1:].quantile(0.5), limits[1:].quantile(0.5), nil
}

// updateKeptDir updates an existing clone to a commit, like a CI system that reuses its working
// directory.
func updateKeptDir(ctx context.Context, dir string, to *pb.GitContext) error {
	for _, args := range [][]string{
		{"fetch", "--quiet", to.Url, "main"},
		{"checkout", "--quiet", "--force", to.Commits[0]},
		{"clean", "-ffdxq"},
	} {
		if _, err := runGit(ctx, dir, args...); err != nil {
			return err
		}
	}
	return nil
}

// commitFile changes one file on the default branch, and returns the new commit.
func (r *repository) commitFile(ctx context.Context, name, content string) (string, error) {
	cmd := gitCommand(ctx, r.dir, "fast-import", "--quiet")
	cmd.Stdin = strings.NewReader(
		fmt.Sprintf("commit refs/heads/main\ncommitter Bench <bench@localhost> %d +0000\n"+
			"data 0\nfrom refs/heads/main^0\nM 100644 inline %s\ndata %d\n%s\n",
			time.Now().Unix(), name, len(content), content))
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("git fast-import: %w: %s", err, out)
	}
	return runGit(ctx, r.dir, "rev-parse", "main")
}

// serveEmptyImage acts as an image registry. It answers every request with an image that has no
// files.
func serveEmptyImage(w http.ResponseWriter, r *http.Request) {
	var body []byte
	switch path.Base(path.Dir(r.URL.Path)) {
	case "manifests":
		w.Header().Set("Content-Type", string(types.DockerManifestSchema2))
		body, _ = empty.Image.RawManifest() // never fails
	case "blobs":
		body, _ = empty.Image.RawConfigFile()
	}
	_, _ = w.Write(body) // if the write fails, the worker reports it
}
