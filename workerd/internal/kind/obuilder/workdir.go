//go:build linux

package obuilder

import (
	"errors"
	"fmt"
	"strings"
	"syscall"

	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/dirs/inroot"
)

// workdirOwner returns the owner for a working directory that must be created. That is the user who
// was set when the spec's (workdir ...) was applied. It returns nil if the directory exists or will
// be root's, because the step's result then does not depend on the owner.
func (b *build) workdirOwner(c *buildState) (*spec.User, error) {
	owner := c.owner
	c.owner = spec.User{} // for later run steps, the directory exists
	if owner == (spec.User{}) {
		return nil, nil
	}
	v, err := b.Store().Open(c.base)
	if err != nil {
		return nil, fmt.Errorf("look for the working directory: %w", err)
	}
	defer func() { _ = v.Close() }() // a view is read-only, so errors do not matter
	tree, err := inroot.Open(v.Dir())
	if err != nil {
		return nil, fmt.Errorf("look for the working directory: %w", err)
	}
	defer tree.Close()
	if tree.IsDir(c.workdir) {
		return nil, nil
	}
	return &owner, nil
}

// makeWorkdir makes a command's working directory if it is missing, possibly within a cache. The sandbox
// would create it and its missing parents as root.
func makeWorkdir(tree string, c container.Command, owner spec.User) error {
	dir := c.Dir
	for _, b := range c.Binds {
		if below, ok := pathWithin(c.Dir, b.Target); ok {
			tree = b.Source
			dir = below
		}
	}
	for _, mounted := range []string{"/dev", "/proc", "/sys"} {
		if _, ok := pathWithin(dir, mounted); ok {
			return nil // a mount hides that part of the tree
		}
	}
	root, err := inroot.Open(tree)
	if err != nil {
		return fmt.Errorf("make the working directory: %w", err)
	}
	defer root.Close()
	err = root.MkdirAll(dir, inroot.Attributes{Mode: 0o755, UID: int(owner.UID), GID: int(owner.GID)})
	for _, theirs := range []error{inroot.ErrNoDirectory, syscall.ENOTDIR, syscall.ELOOP, syscall.ENAMETOOLONG} {
		if errors.Is(err, theirs) {
			return jobfault.Failed("the working directory %s cannot be made, as part of its path is not a directory: check (workdir ...)", c.Dir)
		}
	}
	if err != nil {
		return fmt.Errorf("make the working directory %s: %w", c.Dir, err)
	}
	return nil
}

// pathWithin returns a path as seen from a directory, and reports whether it is in that directory.
func pathWithin(name, dir string) (string, bool) {
	below, ok := strings.CutPrefix(name+"/", strings.TrimSuffix(dir, "/")+"/")
	return "/" + below, ok
}
