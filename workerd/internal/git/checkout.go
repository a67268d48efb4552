package git

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/weirbuild/weir/internal/protocol/logtext"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/supervise"
)

// Place describes where, and as which user, a job's checkout is made.
type Place struct {
	Dir  string   // directory of the checkout
	Home string   // a directory of the job that serves as git's home directory
	Hide []string // directories that git and the job cannot see: see supervise.Command
	Keep string
	User *supervise.User // the owner of Dir; if nil, Config.JobUser
}

// Checkout checks out the first commit, merges the others and updates the submodules. It runs
// with the rights of the job's user, who must own the directory that Prepare made, and contacts
// no server. Its errors are like those of Prepare.
func (s *Source) Checkout(ctx context.Context, r Request, p Place, log io.Writer) error {
	w := &worktree{Source: s, Place: p, log: log, keepsPointers: r.LFS == TriesLFSFiles}
	commits, err := w.resolveCommits(ctx, r.Commits)
	if err != nil {
		return err
	}
	steps := []func(context.Context) error{func(ctx context.Context) error { return w.checkOutCommit(ctx, commits[0]) }}
	for i := 1; i < len(commits); i++ {
		steps = append(steps, func(ctx context.Context) error { return w.mergeCommit(ctx, commits[:i], commits[i]) })
	}
	if r.Bare && len(commits) > 1 {
		steps = append(steps, w.cutHistory)
	}
	if !r.NoSubmodules {
		steps = append(steps, w.updateSubmodules)
	}
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return err
		}
	}
	outage.ForgetLackOfAccess(ctx)
	return nil
}

// worktree is the checkout of one job.
type worktree struct {
	*Source
	Place
	log           io.Writer
	keepsPointers bool // a missing file of Git LFS does not fail the checkout
}

// resolveCommits replaces the hashes of annotated tags by those of their commits if there is a
// merge, because git merges a tag differently than its commit.
func (w *worktree) resolveCommits(ctx context.Context, hashes []string) ([]string, error) {
	if len(hashes) == 1 {
		return []string{strings.ToLower(hashes[0])}, nil
	}
	args := []string{"rev-parse"}
	for _, hash := range hashes {
		args = append(args, hash+"^{commit}")
	}
	output, ok, err := w.runInCheckout(ctx, nil, args...)
	commits := strings.Fields(output)
	if err == nil && (!ok || len(commits) != len(hashes)) {
		err = w.failureError(output, "find the commits to merge")
	}
	return commits, err
}

func (w *worktree) checkOutCommit(ctx context.Context, commit string) error {
	if _, err := fmt.Fprintf(w.log, logtext.CheckingOut+"%s\n", commit); err != nil {
		return err
	}
	output, ok, err := w.runInCheckout(ctx, w.log, "checkout", "--quiet", "--force", "--detach", commit, "--")
	if err != nil || ok {
		return err
	}
	return w.failureError(output, fmt.Sprintf("check out %s", commit))
}

func (w *worktree) updateSubmodules(ctx context.Context) error {
	if _, err := os.Lstat(filepath.Join(w.Dir, ".gitmodules")); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if _, err := fmt.Fprintln(w.log, logtext.UpdatingSubmodules); err != nil {
		return err
	}
	output, ok, err := w.runInCheckout(ctx, w.log, "submodule", "--quiet", "update", "--init", "--recursive", "--force", "--no-fetch")
	if err != nil || ok {
		return err
	}
	if strings.HasSuffix(errorLine(output), " not allowed") {
		// git has tried to fetch a submodule that Prepare left out, but the checkout allows no
		// network access.
		return newFailure("cannot update submodules: see above in the log which one could not be fetched; %s", noSubmodulesAdvice)
	}
	return w.failureError(output, "update submodules")
}

// failureError returns a *jobfault.Failure if the source is at fault, and otherwise an ordinary error.
func (w *worktree) failureError(output, what string) error {
	if classifyFault(output) == faultMachine {
		return fmt.Errorf("%s: %s", what, errorLine(output))
	}
	if file := unsmudgedFile.FindStringSubmatch(output); file != nil {
		return newFailure("cannot %s: %s is in Git LFS and could not be fetched: see above in the log why", what, file[1])
	}
	return newFailure("cannot %s: %s", what, errorLine(output))
}

// runInCheckout runs git in the checkout as the job's user.
func (w *worktree) runInCheckout(ctx context.Context, log io.Writer, args ...string) (output string, ok bool, err error) {
	return w.runProgram(ctx, log, "git", args...)
}

func (w *worktree) runProgram(ctx context.Context, log io.Writer, program string, args ...string) (output string, ok bool, err error) {
	settings := []string{fmt.Sprint("checkout.workers=", min(runtime.GOMAXPROCS(0), maxCheckoutWorkers))}
	if w.lfs {
		settings = append(settings, lfsFilters...)
		settings = append(settings, fmt.Sprint("lfs.skipdownloaderrors=", w.keepsPointers))
	}
	return w.runGit(ctx, command{
		program:  program,
		dir:      w.Dir,
		args:     args,
		user:     cmp.Or(w.User, w.jobUser),
		local:    true,
		log:      log,
		hide:     w.Hide,
		keep:     w.Keep,
		home:     w.Home,
		settings: settings,
		env: []string{
			"GIT_CEILING_DIRECTORIES=" + filepath.Dir(w.Dir),
			"GIT_AUTHOR_NAME=weir", "GIT_AUTHOR_EMAIL=weir@localhost", "GIT_AUTHOR_DATE=" + mergeDate,
			"GIT_COMMITTER_NAME=weir", "GIT_COMMITTER_EMAIL=weir@localhost", "GIT_COMMITTER_DATE=" + mergeDate,
		},
	})
}

// maxCheckoutWorkers limits the processes that write the files of one checkout.
const maxCheckoutWorkers = 8

// mergeDate is the date of every merge, so that the same commits always give the same merge.
const mergeDate = "2000-01-01T00:00:00Z"
