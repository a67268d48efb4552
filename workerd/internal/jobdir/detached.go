package jobdir

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/jobtree"
)

// DetachCheckout moves the checkout of a build context out of the attempt, so that it can outlive the attempt, and
// returns its new path. Only the worker can reach it there. The caller must discard or remove it.
func (a *Attempt) DetachCheckout() (string, error) {
	// Every release removes a directory of this name after a crash, and no lease begins with 0.
	dir, err := os.MkdirTemp(a.area.WorkDir, "attempt-0")
	if err != nil {
		return "", fmt.Errorf("keep the checkout for other jobs: %w", err)
	}
	checkout := filepath.Join(dir, jobtree.CheckoutName)
	if err := os.Rename(a.Checkout(), checkout); err != nil {
		return "", fmt.Errorf("keep the checkout for other jobs: %w", errors.Join(err, os.Remove(dir)))
	}
	return checkout, nil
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
