//go:build linux

package obuilder

import (
	"context"
	"fmt"
	"strings"
)

// Entry is how an image wants to be started. Jobs ignore it, but services follow it.
type Entry struct {
	Entrypoint []string `json:",omitempty"`
	Cmd        []string `json:",omitempty"`
	User       string   `json:",omitempty"` // USER[:GROUP], by name or number
	Dir        string   `json:",omitempty"`
	Ports      []string `json:",omitempty"` // PORT[/PROTOCOL]
	Volumes    []string `json:",omitempty"`
}

// findEntry returns the Entry of the base image. If an earlier release has stored the image without it,
// the registry is asked once.
func (b *build) findEntry(ctx context.Context, c *buildState, image string) (*Entry, error) {
	if c.image.Entry != nil {
		return c.image.Entry, nil
	}
	name, _, _ := strings.Cut(image, "@")
	described, err := b.fetcher.Describe(ctx, name+"@"+c.image.Digest, b.Logins, b.out)
	if err != nil {
		return nil, fmt.Errorf("read the entry point of the stored image (--pull fetches the current one): %w", err)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.index.entries[c.base].Image.Entry = described.Entry
	return described.Entry, b.index.rewriteResult(c.base)
}
