package command

import (
	"errors"
	"fmt"
	"os"

	"github.com/weirbuild/weir/workerd/internal/process/systemd"
)

// SharedPaths are the values of --shared-path for a job that starts now.
type SharedPaths struct {
	visible []string // the worker itself sees the machine's file
	Missing []error  // for each path that the job does not get, why
}

// FindSharedPaths looks for the shared paths on the machine.
func (i Isolation) FindSharedPaths() (found SharedPaths) {
	for _, path := range i.Shared {
		err := errors.New("the worker's unit has PrivateTmp: remove that line, and restart the worker")
		if !systemd.IsInPrivateTmp(path) {
			_, err = os.Stat(path)
			err = errors.Unwrap(err) // The message below names the path.
			found.visible = append(found.visible, path)
		}
		if err != nil {
			found.Missing = append(found.Missing, fmt.Errorf("the worker's --shared-path %s is not shared: %w", path, err))
		}
	}
	return found
}
