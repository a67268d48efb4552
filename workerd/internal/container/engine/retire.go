//go:build linux

package engine

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
)

// RetireResult makes a step run again, although it has a result. The result and those based on it are deleted
// at once unless a build is using one. Otherwise they stay until they are pruned or the worker restarts.
func (e *Engine) RetireResult(id string) error {
	e.mu.Lock()
	x := e.index.entries[id]
	if x == nil {
		e.mu.Unlock()
		return nil
	}
	x.isRetired = true
	err := os.Remove(e.index.resultPath(id))
	e.mu.Unlock()
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("forget result %s: %w", id, err)
	}
	if err := e.Delete(id); !errors.Is(err, errResultInUse) {
		return err
	}
	return nil
}

// AvoidRetired returns the id for a step: the given one, unless a retired result still has it.
func (e *Engine) AvoidRetired(id string) string {
	e.mu.Lock()
	defer e.mu.Unlock()
	for x := e.index.entries[id]; x != nil && x.isRetired; x = e.index.entries[id] {
		id = ComputeID("again", id)
	}
	return id
}
