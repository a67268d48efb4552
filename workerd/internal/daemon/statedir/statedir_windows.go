package statedir

import (
	"fmt"
	"io/fs"

	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/workerd/misconfig"
)

// checkPrivate refuses a state directory that other accounts can reach.
func checkPrivate(path string, _ fs.FileInfo) error {
	stranger, err := osfile.FindStranger(path)
	if err != nil {
		return fmt.Errorf("open state directory: %w", err)
	}
	if stranger != "" {
		return misconfig.Errorf("open state directory: %s can reach %s, which holds the worker's secrets: "+
			"take that right away with icacls, or name a directory on NTFS that does not exist yet", stranger, path)
	}
	return nil
}
