//go:build linux

package local

import (
	"context"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/retry"
)

const (
	// Patience is how long to repeat a call within WhileProgressing. It only ends a wait that goes on
	// although the nodes work.
	Patience = 10 * time.Minute
	// stallTimeout is how long the nodes may store nothing. Even an idle leader stores an entry
	// every minute.
	stallTimeout = 2 * time.Minute
)

// WhileProgressing returns a context that ends once no node has stored anything for stallTimeout. On a
// busy machine, no fixed time is long enough for a cluster's work. Call stop to end the context.
func (c *Cluster) WhileProgressing(ctx context.Context) (_ context.Context, stop func()) {
	ctx, end := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	watching.Go(func() { end(c.awaitStall(ctx, stallTimeout)) })
	return ctx, func() {
		end(nil)
		watching.Wait()
	}
}

// awaitStall returns an error once the nodes have stored nothing for timeout, or ctx has ended.
func (c *Cluster) awaitStall(ctx context.Context, timeout time.Duration) error {
	for last := c.lastWrite(); ; {
		if err := retry.Sleep(ctx, timeout); err != nil {
			return err
		}
		latest := c.lastWrite()
		if latest.Equal(last) {
			return fmt.Errorf("the nodes have stored nothing for %v: the machine may be too busy, or their logs in %s say why", timeout, c.Dir)
		}
		last = latest
	}
}

// lastWrite returns when a node last changed its data.
func (c *Cluster) lastWrite() (last time.Time) {
	for _, n := range c.Nodes {
		_ = filepath.WalkDir(n.DataDir(), func(_ string, entry fs.DirEntry, err error) error {
			if err != nil {
				return nil // files come and go while a node runs
			}
			if info, err := entry.Info(); err == nil && info.ModTime().After(last) {
				last = info.ModTime()
			}
			return nil
		})
	}
	return last
}
