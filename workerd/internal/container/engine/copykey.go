//go:build linux

package engine

import (
	"fmt"
	"slices"
)

// CopyKey identifies the result of a copy step, so that the result can be found without reading the
// source files.
type CopyKey struct {
	Sources string `json:"sources"` // a hash of the sources' fingerprints
	Target  string `json:"target"`  // a hash of everything else that the result depends on
}

// maxCopyKeys is how many keys a result remembers. It has several if the same files come from other
// repositories or merges.
const maxCopyKeys = 64

// HasCopyOf reports whether any result has a CopyKey with the given Sources hash.
func (e *Engine) HasCopyOf(sources string) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, x := range e.index.entries {
		if slices.ContainsFunc(x.CopyKeys, func(k CopyKey) bool { return k.Sources == sources }) {
			return true
		}
	}
	return false
}

// FindCopy returns the id of the result that has the key, or "" if there is none. The result is not
// pruned until the session ends.
func (s *Session) FindCopy(key CopyKey) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, x := range s.index.entries {
		if slices.Contains(x.CopyKeys, key) {
			x.pins++
			s.pinned = append(s.pinned, id)
			return id
		}
	}
	return ""
}

// RememberCopyKey adds a key to a pinned result.
func (e *Engine) RememberCopyKey(id string, key CopyKey) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	x := e.index.entries[id]
	if slices.Contains(x.CopyKeys, key) {
		return nil
	}
	x.CopyKeys = append(x.CopyKeys[max(0, len(x.CopyKeys)+1-maxCopyKeys):], key)
	if err := e.index.rewriteResult(id); err != nil {
		return fmt.Errorf("record the sources of result %s: %w", id, err)
	}
	return nil
}
