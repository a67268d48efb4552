//go:build !linux

package dirsync

import (
	"time"

	"github.com/weirbuild/weir/internal/tree"
)

// overwriteFile always fails, since only Linux has leases.
func overwriteFile(tree.Dir, string, string, time.Time) bool { return false }
