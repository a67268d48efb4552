package nofollow

import (
	"os"
	"path/filepath"
)

// On Windows, plain paths are enough. Jobs have the worker's rights, so they gain nothing by
// changing a path while the worker uses it.

// MoveIn renames the directory from, which is private to the worker, to name in d.
func (d Dir) MoveIn(from, name string) error {
	return os.Rename(from, filepath.Join(d.Path(), name))
}

// MoveOut renames the entry name in d to the path to, which is private to the worker.
func (d Dir) MoveOut(name, to string) error { return os.Rename(filepath.Join(d.Path(), name), to) }
