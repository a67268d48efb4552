//go:build linux

package obuilder

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"runtime"
	"strings"
	"time"

	"github.com/weirbuild/weir/workerd/internal/phase"
)

// useBaseImage starts a spec from an image and its environment.
func (b *build) useBaseImage(ctx context.Context, c *buildState, image string) error {
	defer phase.Begin(ctx, phase.Pulling)()
	if err := b.out.writeNote("(from %s)", image); err != nil {
		return err
	}
	kind := "base"
	private, err := b.fetcher.Private(ctx, image, b.Logins, b.out)
	if err != nil {
		return err
	}
	if private { // jobs without a login for it must not find it
		kind = "private base"
	}
	tag := computeID(kind, image)
	s, err := b.chooseBase(ctx, tag, image)
	if err != nil {
		return err
	}
	if err := b.applyStep(ctx, c, s.step); err != nil {
		return err
	}
	if !s.resolved.IsZero() {
		if err := b.moveTag(tag, s.id, s.resolved); err != nil {
			return fmt.Errorf("record the digest of image %s: %w", image, err)
		}
	}
	b.mu.Lock()
	c.image = b.index.entries[c.base].Image
	b.mu.Unlock()
	for _, v := range c.image.Env {
		c.setEnv(v)
	}
	if b.OnBaseImage != nil {
		name, _, _ := strings.Cut(image, "@")
		b.OnBaseImage(name + "@" + c.image.Digest)
	}
	if other := c.image.describeMismatch(); other != "" {
		return b.out.writeNote("[%s]", other)
	}
	return nil
}

// baseStep makes or finds a base image.
type baseStep struct {
	step
	resolved time.Time // when this build asked the registry for the tag; zero: it did not have to
}

// chooseBase decides which image a reference resolves to. tag is the id of the first image that was fetched
// for it. Later images have their digest in their id, so that they share no results.
func (b *build) chooseBase(ctx context.Context, tag, image string) (baseStep, error) {
	id, last := b.lastResolved(tag)
	s, digest := baseStep{step: step{id: tag}}, last.Image.Digest
	switch {
	case strings.Contains(image, "@sha256:"):
		digest = ""
	case b.Pull || last.Outdated: // outdated: the newer image has been pruned
		s.resolved = time.Now()
		var err error
		if digest, err = b.fetcher.Resolve(ctx, image, b.Logins, b.out); err != nil {
			return s, err
		}
		s.id = cmp.Or(b.findDigest(tag, digest), computeID("resolved base", []string{tag, digest}))
		s.cacheHitNote = fmt.Sprintf("%s is %s (resolved just now)\n", image, digest)
	case id != "":
		s.id = id
		s.cacheHitNote = fmt.Sprintf("%s is %s (resolved %s ago; --pull resolves it again)\n", image, digest, formatAge(time.Since(last.resolvedAt())))
	}
	ref := image
	if digest != "" {
		ref += "@" + digest
	}
	s.produce = func(ctx context.Context, dir string, log io.Writer) (result, error) {
		img, err := b.fetcher.Fetch(ctx, ref, b.Logins, dir, log)
		if err != nil {
			return result{}, err
		}
		known := fmt.Sprintf("%s is %s", image, img.Digest)
		_, err = fmt.Fprintf(log, "%s (resolved just now)\n", known)
		return result{Image: img, Tag: tag, log: known + "\n"}, err // later builds do not need the messages about registry outages
	}
	return s, nil
}

func (r result) resolvedAt() time.Time { return cmp.Or(r.Resolved, r.Created) }

// hasTag reports whether a result is an image that a tag points or once pointed to.
func (r result) hasTag(id, tag string) bool { return id == tag || r.Tag == tag }

// lastResolved returns the kept image that a tag most recently resolved to; "": none is kept.
func (e *Engine) lastResolved(tag string) (id string, last result) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for other, x := range e.index.entries {
		if x.hasTag(other, tag) && (id == "" || last.Outdated && !x.Outdated || last.Outdated == x.Outdated && x.resolvedAt().After(last.resolvedAt())) {
			id, last = other, x.result
		}
	}
	return id, last
}

// findDigest returns the id of a tag's kept image with a digest; "": there is none.
func (e *Engine) findDigest(tag, digest string) string {
	e.mu.Lock()
	defer e.mu.Unlock()
	for id, x := range e.index.entries {
		if x.hasTag(id, tag) && x.Image.Digest == digest {
			return id
		}
	}
	return ""
}

// moveTag records that a tag resolved to the image current at the given time, unless the registry has
// answered more recently. The tag's other images stay until they are pruned.
func (e *Engine) moveTag(tag, current string, at time.Time) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	var images []string
	for id, x := range e.index.entries {
		if x.hasTag(id, tag) {
			if x.Resolved.After(at) && x.Resolved.Before(time.Now()) { // else the clock was set back
				return nil
			}
			images = append(images, id)
		}
	}
	for _, id := range images {
		x := e.index.entries[id]
		if x.Outdated = id != current; !x.Outdated {
			x.Resolved = at
		}
		if err := e.index.rewriteResult(id); err != nil {
			return err
		}
	}
	return nil
}

// formatAge rounds an age to its largest unit.
func formatAge(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d >= 2*day:
		return fmt.Sprintf("%d days", d/day)
	case d >= 2*time.Hour:
		return fmt.Sprintf("%d hours", d/time.Hour)
	case d >= 2*time.Minute:
		return fmt.Sprintf("%d minutes", d/time.Minute)
	}
	return max(0, d).Round(time.Second).String()
}

// describeMismatch returns a note if an image is for another architecture, and otherwise "". Its programs
// may still run, as those for 386 do on amd64, or in an emulator.
func (img Image) describeMismatch() string {
	if img.Architecture == "" || img.Architecture == runtime.GOARCH {
		return ""
	}
	return fmt.Sprintf("the image is for linux/%s, and this worker runs linux/%s", img.Architecture, runtime.GOARCH)
}
