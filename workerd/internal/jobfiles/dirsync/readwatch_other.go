//go:build !linux

package dirsync

import (
	"os"

	"github.com/weirbuild/weir/internal/tree"
)

func watchReads(*os.Root, []tree.File) (end func() map[string]bool) { return nil }
