package supervise

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"

	"golang.org/x/sys/unix"
)

// importedTree is a mount from another namespace that is not attached anywhere yet.
type importedTree struct {
	fd   int
	path string
}

// mountImports shows paths of another mount namespace in this thread's.
func mountImports(namespace int, paths []string, held *heldPaths) error {
	trees, err := cloneImports(namespace, paths, held)
	if err != nil {
		return err
	}
	for _, tree := range trees {
		if err := tree.attachTree(); err != nil {
			return fmt.Errorf("share %s: %w", tree.path, err)
		}
	}
	return nil
}

// cloneImports visits a mount namespace, since a mount can only be copied from within its own. The thread
// must have a mount namespace of its own, to which it returns.
func cloneImports(namespace int, paths []string, held *heldPaths) (trees []importedTree, err error) {
	own, err := unix.Open("/proc/thread-self/ns/mnt", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open the command's mount namespace: %w", err)
	}
	defer unix.Close(own)
	if err := unix.Setns(namespace, unix.CLONE_NEWNS); err != nil {
		return nil, fmt.Errorf("enter the mount namespace of the shared paths: %w", err)
	}
	defer func() { err = cmp.Or(err, unix.Setns(own, unix.CLONE_NEWNS)) }()
	for _, path := range paths {
		fd, err := cloneTree(path)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ELOOP) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("share %s: %w", path, err)
		}
		*held = append(*held, fd)
		trees = append(trees, importedTree{fd, path})
	}
	return trees, nil
}

func cloneTree(path string) (int, error) {
	fd, err := openWithoutLinks(unix.AT_FDCWD, path)
	if err != nil {
		return -1, err
	}
	defer unix.Close(fd)
	return unix.OpenTree(fd, "", unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_EMPTY_PATH|unix.AT_RECURSIVE)
}

// attachTree mounts the tree at its path. Later mounts below it do not reach the namespace that it comes from.
func (t importedTree) attachTree() error {
	if isCovered, err := prepareMountPoint(fdPath(t.fd), t.path); err != nil || !isCovered {
		return err
	}
	if err := unix.MoveMount(t.fd, "", unix.AT_FDCWD, t.path, unix.MOVE_MOUNT_F_EMPTY_PATH); err != nil {
		return err
	}
	return unix.Mount("", fdPath(t.fd), "", unix.MS_REC|unix.MS_SLAVE, "")
}

// CheckImport returns an error if View.Imports would skip or refuse a path. root is the root directory
// of View.ImportsFrom.
func CheckImport(root, path string) error {
	dir, err := unix.Open(root, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open %s, which needs root: %w", root, err)
	}
	defer unix.Close(dir)
	fd, err := openWithoutLinks(dir, "."+path)
	switch {
	case errors.Is(err, unix.ELOOP):
		return errors.New("it leads through a symbolic link: name the link's target")
	case errors.Is(err, unix.ENOSYS):
		return errors.New("reaching it past PrivateTmp needs Linux 5.6")
	case err != nil:
		return err
	}
	return unix.Close(fd)
}

// openWithoutLinks follows no links, because they could lead to a directory that the command must not see.
func openWithoutLinks(dir int, path string) (int, error) {
	return unix.Openat2(dir, path, &unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_NO_SYMLINKS})
}
