package command

import (
	"fmt"
	"slices"
	"strings"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
)

// Paths says under which path a job sees its directory. Compilers' caches hit only if that path is
// the same as in an earlier job.
type Paths string

const (
	// HostPaths is the directory's own path, which the host's daemons can use too. It differs between
	// jobs that run at the same time.
	HostPaths Paths = "host"
	// SamePaths is one path for all jobs, which exists only in their own mount namespaces.
	SamePaths Paths = "same"
	// AutoPaths is SamePaths, but falls back to HostPaths if the worker has no mount namespaces or
	// the job can use a container engine.
	AutoPaths Paths = "auto"
)

// sameName is the name of each job's directory in the work directory with SamePaths.
const sameName = "job"

// usesSamePaths reports whether a program gets SamePaths.
func (e *Executor) usesSamePaths(p executor.Program) bool {
	if e.paths == AutoPaths {
		return e.runner.Mode.HasNamespaces() && !e.canUseContainerEngine(p)
	}
	return e.paths == SamePaths
}

// canUseContainerEngine reports whether a program can ask a daemon to mount its files, as
// docker run -v "$PWD:/src" does. The daemon looks for the path on the host.
func (e *Executor) canUseContainerEngine(p executor.Program) bool {
	namesEngine := func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return slices.Contains([]string{"DOCKER_HOST", "DOCKER_CONTEXT", "CONTAINER_HOST", "CONTAINER_CONNECTION"}, name)
	}
	return slices.ContainsFunc(e.area.Passed, namesEngine) ||
		slices.ContainsFunc(p.Env, func(v *pb.EnvVar) bool { return namesEngine(v.GetName()) }) ||
		slices.ContainsFunc(e.engineSockets, e.area.JobUser.CanWrite)
}

// listEngineSockets returns the places where Docker and Podman listen by default for a user.
func listEngineSockets(uid int) []string {
	own := fmt.Sprintf("/run/user/%d", uid)
	return []string{"/var/run/docker.sock", "/run/podman/podman.sock", own + "/docker.sock", own + "/podman/podman.sock"}
}

// jobPath returns the path under which the job sees a file of its directory.
func (a *attempt) jobPath(hostPath string) string {
	return a.seenAs + strings.TrimPrefix(hostPath, a.Dir)
}
