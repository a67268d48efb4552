package helddir

import (
	"os"
	"path/filepath"
)

// On Windows, jobs have the worker's rights: they gain nothing by changing a path under it.

// MoveIn moves a directory from a private place to a name in d.
func (d Dir) MoveIn(from, name string) error {
	return os.Rename(from, filepath.Join(d.Path(), name))
}

// MoveOut moves what has a name in d to a private place.
func (d Dir) MoveOut(name, to string) error { return os.Rename(filepath.Join(d.Path(), name), to) }
