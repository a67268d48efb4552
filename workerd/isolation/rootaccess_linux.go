package isolation

import (
	"fmt"
	"os/user"
	"slices"
	"strconv"

	"github.com/weirbuild/weir/workerd/supervise"
)

// Groups, sockets and variables that give access to a container engine or the raw disks, and thus
// in effect make a job root.
var (
	rootGroups    = []string{"docker", "podman", "lxd", "incus-admin", "disk"}
	engineSockets = []string{
		"/var/run/docker.sock",
		"/run/podman/podman.sock",
		"/run/containerd/containerd.sock",
		"/run/buildkit/buildkitd.sock",
	}
	engineVariables = []string{"DOCKER_HOST", "CONTAINER_HOST"}
)

// ListRootAccess lists the ways in which jobs on the host could gain root access, and so get around
// all protections. u is the job user, or nil for the current user. passed names the worker's
// variables that jobs get.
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
