package command

import (
	"errors"
	"fmt"
	"os"

	"github.com/weirbuild/weir/workerd/internal/process/systemd"
	"github.com/weirbuild/weir/workerd/supervise"
)

// SharedPaths sorts the values of --shared-path by how a job that starts now gets them.
type SharedPaths struct {
	visible  []string // the worker itself sees the machine's file
	imported []string // the unit's PrivateTmp hides the machine's file from the worker
	Missing  []error  // for each path that the job does not get, why
}

// FindSharedPaths looks for the shared paths on the machine.
func (i Isolation) FindSharedPaths() (found SharedPaths) {
	for _, path := range i.Shared {
		var err error
		switch {
		case !systemd.IsInPrivateTmp(path):
			_, err = os.Stat(path)
			err = errors.Unwrap(err) // The message below names the path.
			found.visible = append(found.visible, path)
		case !i.Tmp:
			err = errors.New("jobs have the unit's PrivateTmp: turn the protection tmp on, or PrivateTmp off")
		default:
			if err = supervise.CheckImport(systemd.MachineRoot, path); err == nil {
				found.imported = append(found.imported, path)
			}
		}
		if err != nil {
			found.Missing = append(found.Missing, fmt.Errorf("the worker's --shared-path %s is not shared: %w", path, err))
		}
	}
	return found
}
