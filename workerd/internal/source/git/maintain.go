//go:build linux

package git

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/fsutil"
	"github.com/weirbuild/weir/workerd/internal/outage"
)

// repackTimeout is how long git may take to repack a clone. Jobs that need the clone wait meanwhile.
const repackTimeout = time.Hour

// Maintain repacks clones after many fetches, and prunes those above the limit. It skips clones
// that jobs are using. Call it about once an hour.
func (s *Source) Maintain(ctx context.Context) error {
	clones, err := s.listClones("")
	if err != nil {
		return err
	}
	var errs []error // one clone's failure must not keep the others from being maintained
	for _, dir := range clones {
		name := "git gc in clone " + strings.TrimPrefix(dir, s.dir+"/")
		errs = append(errs, outage.CallWithin(ctx, name, repackTimeout, func(ctx context.Context) error {
			return s.repackClone(ctx, &clone{Source: s, bare: dir})
		}))
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
	return errors.Join(append(errs, s.pruneToLimit(ctx))...)
}

func (s *Source) repackClone(ctx context.Context, c *clone) error {
	unlock, err := fsutil.Try(ctx, lockFileOf(c.bare))
	if errors.Is(err, fsutil.ErrBusy) {
		return nil
	}
	if err != nil {
		return err
	}
	defer unlock()
	if _, err := os.Stat(c.bare); err != nil {
		return nil // the clone was just removed
	}
	if err := c.removeStaleFiles(); err != nil {
		return err
	}
	said, ok, err := c.runInClone(ctx, "-c", "gc.auto=2000", "-c", "gc.autoPackLimit=20", "-c", "gc.autoDetach=false", "gc", "--auto", "--quiet")
	if err == nil && !ok {
		err = fmt.Errorf("pack clone %s: %s", strings.TrimPrefix(c.bare, s.dir+"/"), errorLine(said))
	}
	return err
}
