// Package inroot changes a file tree as if the tree were the root directory.
//
// No path leads out of the tree: symbolic links are resolved as in a container. The package
// needs openat2 (Linux 5.6), and root for owners and devices.
package inroot
