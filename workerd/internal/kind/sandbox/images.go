//go:build linux

package sandbox

import (
	"context"

	"github.com/weirbuild/weir/proto/platform"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/engine"
	"github.com/weirbuild/weir/workerd/internal/container/logins"
	"github.com/weirbuild/weir/workerd/internal/jobdir"
)

// jobImages makes the requests for the images of a job and its services.
type jobImages struct {
	task   executor.Task
	logins *logins.Set
	checks *engine.TagChecks // nil: the job has only one container, which checks its own tag
}

// checkImages checks the tags of all containers that an attempt starts. own has the job's registry logins.
func (e *Executor) checkImages(ctx context.Context, a *jobdir.Attempt, own *logins.Set) jobImages {
	images := jobImages{task: a.Task, logins: own}
	services := a.Task.Spec.GetServices()
	if len(services) == 0 || a.SharesDirectory() {
		return images
	}
	requests := []engine.ImageRequest{images.requestOwn()}
	for _, wanted := range services {
		requests = append(requests, images.newRequest(wanted.GetImage()))
	}
	images.checks = e.cfg.Engine.CheckTags(ctx, requests)
	return images
}

func (j jobImages) newRequest(ref string) engine.ImageRequest {
	return engine.ImageRequest{Ref: ref, Logins: j.logins, Options: container.OptionsOf(j.task.Spec, j.task.MemoryReserved), Checks: j.checks}
}

func (j jobImages) requestOwn() engine.ImageRequest {
	r := j.newRequest(j.task.Spec.GetSandbox().GetImage())
	r.Platform = platform.Name(j.task.Platform())
	r.KeptDigest = j.task.Files.Workspace().ImageDigest()
	return r
}
