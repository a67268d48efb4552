//go:build linux

package linux

import (
	"os"
	"path/filepath"

	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/workerd/misconfig"
)

// claimDir marks the engine's directory as weir's own, since the engine deletes whatever it does
// not need there. It recognizes an earlier release's directory by the lock and the sandbox's state,
// which every release creates first. Common names such as "results" and "store" would prove
// nothing.
func claimDir(dir string) error {
	return misconfig.Path(owndir.Layout{
		Mode:  0o700,
		Holds: owndir.Named("lock"),
		Shared: func(dir string) bool {
			_, noLock := os.Lstat(filepath.Join(dir, "lock"))
			_, noState := os.Lstat(filepath.Join(dir, "sandbox", "state"))
			return noLock == nil && noState == nil
		},
	}.Claim(dir))
}
