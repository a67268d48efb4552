//go:build linux

package container

import (
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/platform"
	"github.com/weirbuild/weir/workerd/internal/process/cgroup"
)

// Limits are a command's resource limits. A zero field means the sandbox's own limit, which no
// command may exceed.
type Limits = cgroup.Limits

// Options are what a job may choose for all of its containers, whatever its kind. They pass unchanged
// from OptionsOf to the sandbox or to the engine for Dockerfiles.
//
// Their JSON is part of the id of an OBuilder step. So a new option needs omitzero, or "-" if it cannot
// change a step's result.
type Options struct {
	Limits   Limits `json:",omitzero"` // in the id, because a command may succeed under limits and yet produce less
	ShmBytes int64  `json:",omitzero"` // the size of /dev/shm; 0: the default
	Pull     bool   `json:"-"`         // resolve the tags of base images again
	// Platform chooses the base images, and is part of their ids; "": the machine's. Dockerfiles have their own field.
	Platform platform.Name `json:"-"`

	IsMemoryReserved bool `json:"-"` // the cluster has reserved Limits.Memory for the job
}

// OptionsOf returns a job's options, except the platform, which does not apply to its services.
func OptionsOf(job *pb.JobSpec, isMemoryReserved bool) Options {
	return Options{Limits: cgroup.LimitsOf(job), ShmBytes: job.GetShmBytes(), Pull: job.GetPull(), IsMemoryReserved: isMemoryReserved}
}
