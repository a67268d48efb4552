//go:build linux && !quick

package overlay

import (
	"fmt"
	"strings"

	"golang.org/x/sys/unix"
)

// OpenLegacy opens a store as Open does on kernels before 6.8.
func OpenLegacy(root string) (*Store, error) { return openWithMountFuncs(root, mountLegacy) }

// OpenWithoutRedirects opens a store as on a kernel that has turned redirects off.
func OpenWithoutRedirects(root string) (*Store, error) {
	return openWithMountFuncs(root, func(m *mount, lowers []string, _ bool) error {
		options := fmt.Sprintf("redirect_dir=off,lowerdir=%s,upperdir=%s,workdir=%s", strings.Join(lowers, ":"), m.upper, m.scratchDir())
		return unix.Mount("overlay", m.merged, "overlay", 0, options+",metacopy=off,volatile")
	})
}
