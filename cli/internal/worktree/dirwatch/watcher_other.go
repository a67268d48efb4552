//go:build !linux

package dirwatch

import (
	"context"
	"errors"
)

// Watcher does not exist on this system.
type Watcher struct{}

// Open returns errors.ErrUnsupported.
func Open() (*Watcher, error) { return nil, errors.ErrUnsupported }

// SetDirs is never called.
func (*Watcher) SetDirs([]string) (hasNew bool, err error) { return false, errors.ErrUnsupported }

// ReadChanges is never called.
func (*Watcher) ReadChanges() (paths []string, isComplete bool) { return nil, false }

// Wait is never called.
func (*Watcher) Wait(context.Context) {}

// Close is never called.
func (*Watcher) Close() {}
