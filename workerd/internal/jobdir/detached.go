package jobdir

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/jobtree"
)

// DetachCheckout moves the checkout of a build context out of the attempt, so that it can outlive the attempt, and
// returns its new path. Only the worker can reach it there. The caller must discard or remove it.
func (a *Attempt) DetachCheckout() (string, error) {
	dir, err := a.area.makeDetachedDir()
	if err != nil {
		return "", fmt.Errorf("keep the checkout for other jobs: %w", err)
	}
	checkout := filepath.Join(dir, jobtree.CheckoutName)
	if err := os.Rename(a.Checkout(), checkout); err != nil {
		return "", fmt.Errorf("keep the checkout for other jobs: %w", errors.Join(err, os.Remove(dir)))
	}
	return checkout, nil
}

// PrepareDetached makes a checkout of the job's repository like Prepare and DetachCheckout, but never touches the
// attempt's directory. So it suits an attempt whose directory has files that git's user must not get.
func (a *Attempt) PrepareDetached(ctx context.Context, c Contents, out io.Writer) (string, error) {
	dir, err := a.area.makeDetachedDir()
	if err != nil {
		return "", fmt.Errorf("make work directory: %w", err)
	}
	other := &Attempt{Task: a.Task, Dir: dir, User: a.User, area: a.area, provenClones: a.provenClones}
	err = os.Mkdir(other.Home(), 0o700)
	if err == nil {
		err = other.checkOutRepository(ctx, !c.WithoutGit, out)
	}
	if err != nil {
		a.area.DiscardDetached(other.Checkout())
		return "", err
	}
	return other.Checkout(), nil
}

func (a *Area) makeDetachedDir() (string, error) {
	// Every release removes a directory of this name after a crash, and no lease begins with 0.
	return os.MkdirTemp(a.WorkDir, "attempt-0")
}

// DiscardDetached deletes a checkout from DetachCheckout, in the background if the disk has room.
func (a *Area) DiscardDetached(checkout string) {
	a.warnOfLeftCheckout(checkout, a.Trash.Discard(filepath.Dir(checkout)))
}

// RemoveDetached deletes a checkout from DetachCheckout at once.
func (a *Area) RemoveDetached(checkout string) {
	a.warnOfLeftCheckout(checkout, owndir.RemoveAll(filepath.Dir(checkout)))
}

func (a *Area) warnOfLeftCheckout(checkout string, err error) {
	if err != nil {
		a.Log.Warn("could not remove a shared checkout; the next start tries again", "dir", checkout, "error", err)
	}
}
