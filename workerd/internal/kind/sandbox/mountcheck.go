//go:build linux

package sandbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync/atomic"
	"time"

	"github.com/weirbuild/weir/workerd/internal/container"
)

// The kernel holds a call for a path until its file server answers, which may be never. So the paths of the
// mounts are checked in the background, and all callers share the check that is under way. A hung server then
// holds one thread and no job.

const (
	// mountTimeout is how long a path may give no answer. A search that makes progress has no limit.
	mountTimeout = 5 * time.Second
	// readinessWait is how long Unready waits for a check. The worker's messages to the leader wait meanwhile.
	readinessWait = 200 * time.Millisecond
)

// mountCheck is one check of all mounts.
type mountCheck struct {
	began   time.Time
	request atomic.Pointer[mountRequest] // the latest one

	done  chan struct{}
	binds []container.Bind // valid once done is closed, as is errs
	errs  []error          // of the mounts that are missing or refused
}

// mountRequest is a check's request to the file system of a mount.
type mountRequest struct {
	source string
	began  time.Time
}

// joinCheck returns the check that is under way, or starts one.
func (h *HostMounts) joinCheck() *mountCheck {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.current == nil {
		h.current = &mountCheck{began: time.Now(), done: make(chan struct{})}
		h.current.noteRequest(h.List[0])
		go h.runCheck(h.current) // Nobody can wait for this goroutine: it ends when the file system answers.
	}
	return h.current
}

func (h *HostMounts) runCheck(c *mountCheck) {
	defer close(c.done)
	for _, m := range h.List {
		c.noteRequest(m)
		source, err := h.resolveSource(m, func() { c.noteRequest(m) })
		if err != nil {
			c.errs = append(c.errs, err)
			continue
		}
		c.binds = append(c.binds, container.Bind{Source: source, Target: m.Target, IsOperators: true})
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.current = nil
	h.previous = cmp.Or(c.errs...)
}

func (c *mountCheck) noteRequest(m HostMount) {
	c.request.Store(&mountRequest{source: m.Source, began: time.Now()})
}

// awaitEnd returns nil once the check has ended, and an error if a path has stopped answering.
func (c *mountCheck) awaitEnd(ctx context.Context) error {
	for {
		request := c.request.Load()
		left := mountTimeout - time.Since(request.began)
		if left <= 0 {
			return fmt.Errorf("--container-mount %s has not answered within %v: check its disk or file server", request.source, mountTimeout)
		}
		select {
		case <-c.done:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(left):
		}
	}
}

func (h *HostMounts) isEmpty() bool { return h == nil || len(h.List) == 0 }

// Check returns an error for each mount that is refused. A missing or silent path is not refused, since its disk
// may come later.
func (h *HostMounts) Check() error {
	if h.isEmpty() {
		return nil
	}
	c := h.joinCheck()
	if c.awaitEnd(context.Background()) != nil {
		return nil
	}
	isMissing := func(err error) bool { return errors.Is(err, fs.ErrNotExist) }
	return errors.Join(slices.DeleteFunc(slices.Clone(c.errs), isMissing)...)
}

// listBinds returns the mounts for a container, or an error if one is missing, silent or refused.
func (h *HostMounts) listBinds(ctx context.Context) ([]container.Bind, error) {
	if h.isEmpty() {
		return nil, nil
	}
	c := h.joinCheck()
	if err := c.awaitEnd(ctx); err != nil {
		return nil, err
	}
	return slices.Clone(c.binds), cmp.Or(c.errs...)
}

// findTrouble returns the error that listBinds would give. While a check is slow, the previous result stands.
func (h *HostMounts) findTrouble() error {
	if h.isEmpty() {
		return nil
	}
	c := h.joinCheck()
	ctx, cancel := context.WithDeadline(context.Background(), c.began.Add(readinessWait))
	defer cancel()
	if err := c.awaitEnd(ctx); err != nil && !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.previous
}

// Unready implements executor.Dependent.
func (e *Executor) Unready() string {
	if err := e.cfg.HostMounts.findTrouble(); err != nil {
		return err.Error()
	}
	return ""
}
