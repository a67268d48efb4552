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
	return e.index.copySources[sources] > 0
}

// FindCopy returns the id of the result that has the key, or "" if there is none. The result is not
// pruned until the session ends.
func (s *Session) FindCopy(key CopyKey) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	x := s.index.byCopyKey[key]
	if x == nil {
		return ""
	}
	x.pins++
	s.pinned = append(s.pinned, x.id)
	return x.id
}

// RememberCopyKey adds a key to a pinned result.
func (e *Engine) RememberCopyKey(id string, key CopyKey) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	x := e.index.entries[id]
	if slices.Contains(x.CopyKeys, key) {
		return nil
	}
	if len(x.CopyKeys) >= maxCopyKeys {
		e.index.removeCopyKey(x.CopyKeys[0], x)
		x.CopyKeys = x.CopyKeys[1:]
	}
	x.CopyKeys = append(x.CopyKeys, key)
	e.index.addCopyKey(key, x)
	if err := e.index.rewriteResult(id); err != nil {
		return fmt.Errorf("record the sources of result %s: %w", id, err)
	}
	return nil
}

func (idx *index) addCopyKey(key CopyKey, e *entry) {
	if idx.byCopyKey[key] == nil {
		idx.copySources[key.Sources]++
	}
	idx.byCopyKey[key] = e
}

func (idx *index) removeCopyKey(key CopyKey, e *entry) {
	if idx.byCopyKey[key] != e {
		return
	}
	delete(idx.byCopyKey, key)
	idx.copySources[key.Sources]--
	if idx.copySources[key.Sources] == 0 {
		delete(idx.copySources, key.Sources)
	}
}
