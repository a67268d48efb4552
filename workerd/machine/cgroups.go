//go:build linux

package machine

import (
	"strings"

	"github.com/weirbuild/weir/workerd/internal/process/cgroup"
)

// checkControllers checks for the controllers that limit resources.
func checkControllers(f cgroup.Files) Part {
	version, needed, missing, err := cgroup.Find(f)
	switch {
	case err != nil:
		return Part{Name: "cgroups", Says: err.Error(), Fix: "mount /proc"}
	case len(missing) == len(needed):
		return Part{
			Name: "cgroups",
			Says: "no controllers found",
			Fix:  "mount cgroups at /sys/fs/cgroup, preferably version 2: mount -t cgroup2 none /sys/fs/cgroup",
		}
	case len(missing) > 0:
		return Part{Name: "cgroups", Says: "version " + version + " without " + strings.Join(missing, ", "),
			Fix: "enable these controllers in cgroup.subtree_control of the container or slice, " +
				"or on the kernel's command line (cgroup_enable=memory)"}
	case cgroup.IsReadOnly(f):
		return Part{Name: "cgroups", Says: "version " + version + ", but read-only",
			Fix: "run the worker outside a container, or in a privileged one"}
	}
	return okPart("cgroups", "version %s with %s", version, strings.Join(needed, ", "))
}
