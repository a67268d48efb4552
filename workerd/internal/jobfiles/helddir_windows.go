package jobfiles

import (
	"os"
	"path/filepath"
)

// On Windows, jobs have the worker's rights: they gain nothing by changing a path under it.

// moveIn moves a directory from a private place to a name in d.
func (d heldDir) moveIn(from, name string) error {
	return os.Rename(from, filepath.Join(d.path(), name))
}

// moveOut moves what has a name in d to a private place.
func (d heldDir) moveOut(name, to string) error { return os.Rename(filepath.Join(d.path(), name), to) }
