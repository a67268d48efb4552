package isolation

import (
	"fmt"
	"os/user"
	"slices"
	"strconv"

	"github.com/weirbuild/weir/workerd/supervise"
)

// Whoever can use a container engine or the raw disks is as good as root.
var (
	rootGroups      = []string{"docker", "podman", "lxd", "incus-admin", "disk"}
	engineSockets   = []string{"/var/run/docker.sock", "/run/podman/podman.sock", "/run/containerd/containerd.sock", "/run/buildkit/buildkitd.sock"}
	engineVariables = []string{"DOCKER_HOST", "CONTAINER_HOST"}
)

// ListRootAccess says how jobs on the host get around all protections, if they have this user and these
// variables of the worker. A nil user is the caller.
func ListRootAccess(u *supervise.User, passed []string) (gaps []string) {
	for _, name := range rootGroups {
		group, err := user.LookupGroup(name)
		if err != nil || u == nil {
			continue
		}
		if id, err := strconv.ParseUint(group.Gid, 10, 32); err == nil && (u.GID == uint32(id) || slices.Contains(u.Groups, uint32(id))) {
			gaps = append(gaps, fmt.Sprintf("job user %s is in the group %s", u.Name, name))
		}
	}
	if i := slices.IndexFunc(engineSockets, u.CanWrite); i >= 0 && len(gaps) == 0 {
		gaps = append(gaps, "jobs can use "+engineSockets[i])
	}
	for _, name := range engineVariables {
		if slices.Contains(passed, name) {
			gaps = append(gaps, "all jobs get the engine of "+name)
		}
	}
	return gaps
}
