//go:build linux && !quick

package overlay

// OpenLegacy opens a store as Open does on kernels before 6.8.
func OpenLegacy(root string) (*Store, error) { return openWithMountFuncs(root, mountLegacy) }
