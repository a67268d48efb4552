package jobdir

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/jobfiles"
	"github.com/weirbuild/weir/workerd/internal/phase"
)

// reclaimKeptPath makes an attempt's directory at the path of the kept one that it opens, and returns it.
// It returns "" if there is none, if that was a path which all jobs have, or if it is in use.
func (a *Area) reclaimKeptPath(t executor.Task) string {
	dir := filepath.Dir(t.Files.FindKeptPath())
	if filepath.Dir(dir) != a.WorkDir || !hasAttemptName(dir) || os.Mkdir(dir, 0o700) != nil {
		return ""
	}
	return dir
}

func (a *Attempt) keptPlace() jobfiles.KeptPlace {
	return jobfiles.KeptPlace{Dir: a.Dir, Checkout: filepath.Base(a.Checkout()), SeenAs: a.seenAs, Owner: a.owner()}
}

// openKept gives the attempt the directory that a failed job has left, or a copy, and reports whether there is one.
func (a *Attempt) openKept(ctx context.Context, c Contents, out io.Writer) (isOpen bool, err error) {
	if !a.Task.Files.CopiesKept() {
		isOpen, err = a.Task.Files.OpenKept(a.keptPlace(), a.Task.Console.ShowNotice, out)
	} else if err = a.checkMayFetch(ctx, out); err == nil {
		isOpen, err = a.Task.Files.CopyKept(ctx, a.keptPlace(), a.Task.Console.ShowNotice, out)
	}
	if !isOpen {
		return false, err
	}
	if err := checkWorkingDir(a.Checkout(), c); err != nil {
		return true, err
	}
	a.tree, err = jobfiles.CheckoutTree(a.Checkout(), c.Dir)
	if owner := a.owner(); owner != nil {
		err = errors.Join(err, os.Lchown(a.Dir, owner.UID, owner.GID))
	}
	return true, err
}

// checkMayFetch fetches the job's repository, if it has one, with the rights of its own client. The kept directory
// of another client may have been checked out with credentials that the worker lends only to that one.
func (a *Attempt) checkMayFetch(ctx context.Context, out io.Writer) error {
	if a.Task.Spec.GetGit() == nil {
		return nil
	}
	if a.area.Source == nil {
		return errors.New("this worker cannot check out repositories")
	}
	dir, err := a.Scratch("source")
	if err != nil {
		return err
	}
	defer phase.Begin(ctx, phase.CheckingOut)()
	return a.area.Source.Prepare(ctx, a.gitRequest(true), filepath.Join(dir, jobfiles.CheckoutName), out)
}

// wantsKeeping reports whether the attempt's directory is to be kept after this outcome, which may be nil.
func (a *Attempt) wantsKeeping(o *pb.Outcome) bool {
	hasFailed := o.GetKind() == pb.OutcomeKind_OUTCOME_FAILED || o.GetKind() == pb.OutcomeKind_OUTCOME_TIMED_OUT
	return hasFailed && a.hasStarted && a.Task.Spec.GetKeepFailedMs() > 0 && a.Task.Files != nil
}
