//go:build linux

package job

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/internal/attempt/phase"
	"github.com/weirbuild/weir/workerd/internal/jobdir"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/jobtree"
	"github.com/weirbuild/weir/workerd/internal/kind/obuilder"
)

const (
	// idleCheckoutTimeout is how long a checkout that no job needs waits for the next job of its commits.
	idleCheckoutTimeout = 2 * time.Minute
	// maxIdleCheckouts limits such checkouts, whose manifests are in memory.
	maxIdleCheckouts = 4
)

// checkouts holds the checkouts that jobs share. Jobs read them only through their copy steps.
type checkouts struct {
	area *jobdir.Area

	mu        sync.Mutex
	byKey     map[string]*sharedCheckout // by git.Fingerprints.Checkout
	idle      []*sharedCheckout          // those without users, the least recently used first
	keepsIdle bool                       // expireIdle is running
}

type sharedCheckout struct {
	obuilder.Checkout
	key  string
	done chan struct{} // closed once the first job has made the checkout, or has failed
	err  error         // why it has failed

	users     int
	idleSince time.Time
}

// isGone reports whether an operator has deleted the checkout, to make room.
func (c *sharedCheckout) isGone() bool { return c.Dir != "" && !jobtree.IsDir(c.Dir) }

// errUnshared tells a job to make a checkout of its own.
var errUnshared = errors.New("the checkout cannot be shared")

// acquire returns the checkout with a key, which the attempt makes unless another does. The caller must release it.
func (p *checkouts) acquire(ctx context.Context, key string, a *jobdir.Attempt, out io.Writer) (*sharedCheckout, error) {
	for {
		c, isNew := p.findOrAdd(key)
		if isNew {
			return c, p.fillCheckout(ctx, c, a, out)
		}
		if err := awaitCheckout(ctx, c, out); err != nil {
			p.release(c)
			return nil, err
		}
		if c.err == nil {
			return c, nil
		}
		// A job never takes over another's error. But jobs that are likely to meet the same conflict or
		// outage should not do so one after another.
		_, isFailure := errors.AsType[*jobfault.Failure](c.err)
		if _, isOutage := errors.AsType[*outage.Error](c.err); isFailure || isOutage {
			return nil, errUnshared
		}
	}
}

func (p *checkouts) findOrAdd(key string) (c *sharedCheckout, isNew bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c = p.byKey[key]
	isNew = c == nil || c.isGone()
	if isNew {
		c = &sharedCheckout{key: key, done: make(chan struct{})}
		p.byKey[key] = c
	}
	c.users++
	p.idle = slices.DeleteFunc(p.idle, func(other *sharedCheckout) bool { return other == c })
	return c, isNew
}

func (p *checkouts) fillCheckout(ctx context.Context, c *sharedCheckout, a *jobdir.Attempt, out io.Writer) error {
	defer close(c.done)
	var dir string
	err := a.Prepare(ctx, jobdir.Contents{WithoutGit: true}, out)
	if err == nil {
		dir, err = a.DetachCheckout()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	c.Dir = dir
	c.err = err
	if err != nil {
		delete(p.byKey, c.key)
	}
	return err
}

func awaitCheckout(ctx context.Context, c *sharedCheckout, out io.Writer) error {
	defer phase.Begin(ctx, phase.CheckingOut)()
	if _, err := fmt.Fprintln(out, "Sharing another job's checkout of the same commits"); err != nil {
		return err
	}
	select {
	case <-c.done:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// release ends a job's use of a checkout.
func (p *checkouts) release(c *sharedCheckout) {
	p.mu.Lock()
	c.users--
	if c.users == 0 && c.err == nil {
		c.idleSince = time.Now()
		p.idle = append(p.idle, c)
	}
	p.mu.Unlock()
	p.discardSurplus()
}

// discardSurplus removes the idle checkouts that are too old or too many.
func (p *checkouts) discardSurplus() {
	isSurplus := func(c *sharedCheckout) bool {
		return !p.keepsIdle || len(p.idle) > maxIdleCheckouts || time.Since(c.idleSince) > idleCheckoutTimeout
	}
	for c := p.takeOldest(isSurplus); c != nil; c = p.takeOldest(isSurplus) {
		p.area.DiscardDetached(c.Dir)
	}
}

// takeOldest takes the least recently used idle checkout out of the pool, if it matches. It calls matches under the lock.
func (p *checkouts) takeOldest(matches func(*sharedCheckout) bool) *sharedCheckout {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.idle) == 0 || !matches(p.idle[0]) {
		return nil
	}
	c := p.idle[0]
	p.idle = slices.Delete(p.idle, 0, 1)
	if p.byKey[c.key] == c {
		delete(p.byKey, c.key)
	}
	return c
}

// pruneIdle implements diskspace.Spare.Prune.
func (p *checkouts) pruneIdle(enough func() bool) (hasRemoved bool) {
	for !enough() {
		c := p.takeOldest(func(*sharedCheckout) bool { return true })
		if c == nil {
			break
		}
		p.area.RemoveDetached(c.Dir)
		hasRemoved = true
	}
	return hasRemoved
}

// expireIdle keeps idle checkouts for later jobs, and removes them in time, until ctx ends.
func (p *checkouts) expireIdle(ctx context.Context) {
	p.setKeepsIdle(true)
	tick := time.Tick(idleCheckoutTimeout / 10)
	for ctx.Err() == nil {
		select {
		case <-tick:
			p.discardSurplus()
		case <-ctx.Done():
		}
	}
	p.setKeepsIdle(false)
	p.discardSurplus()
}

func (p *checkouts) setKeepsIdle(keepsIdle bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.keepsIdle = keepsIdle
}
