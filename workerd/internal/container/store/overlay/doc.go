// Package overlay stores trees as layers of overlayfs: each tree holds only its step's changes, above its
// base. A new tree costs one mount, whatever the size of its base. A tree may also have a shared tree as its
// lowest layer.
//
// The kernel allows 500 layers. They are mounted with fsopen or, before Linux 6.8, with mount
// and short names. The package needs Linux 5.11, root, and a file system that supports upper
// layers (ext4, xfs, btrfs or tmpfs).
package overlay
