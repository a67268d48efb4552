//go:build linux

package obuilder

import (
	"context"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/internal/syncs"
)

// Checkout is a directory that weir has checked out, and that never changes. Several builds can copy from it,
// and hash each selection of its files once.
type Checkout struct {
	Dir string

	scanning syncs.KeyLocks[string] // by selectionID

	mu        sync.Mutex
	manifests map[string]*manifest // by selectionID
	bytes     int                  // of their encodings
	second    time.Time            // the last that chooseSecondAfter has returned
}

// chooseSecondAfter returns the same second as last time if that is later than t, and otherwise a new one.
func (c *Checkout) chooseSecondAfter(t time.Time) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	next := secondAfter(time.Now())
	wasClockSetBack := c.second.After(next)
	if !c.second.After(t) || wasClockSetBack {
		c.second = next
	}
	return c.second
}

// maxManifestBytes limits the memory that a checkout's manifests keep. It is enough for about 200,000 paths.
const maxManifestBytes = 32 << 20

// scanOnce returns the manifest of a copy's sources.
func (c *Checkout) scanOnce(ctx context.Context, op spec.Copy) (*manifest, error) {
	id := selectionID(op)
	unlock, err := c.scanning.Lock(ctx, id)
	if err != nil {
		return nil, err
	}
	defer unlock()
	c.mu.Lock()
	m := c.manifests[id]
	c.mu.Unlock()
	if m != nil {
		return m, nil
	}
	m, err = scanSources(c.Dir, op)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.manifests == nil || c.bytes+len(m.encoded) > maxManifestBytes {
		c.manifests = map[string]*manifest{}
		c.bytes = 0
	}
	c.manifests[id] = m
	c.bytes += len(m.encoded)
	return m, nil
}
