//go:build linux

package docker

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/internal/container/logins"
)

// chooseLoginPrecedence says whose login a job's build pulls with, if both the job and the worker have one.
func chooseLoginPrecedence(t executor.Task) logins.Precedence {
	if t.IsFromGateway { // OCluster builds with the worker's logins, and uses the job's only to push.
		return logins.WorkerFirst
	}
	return logins.JobFirst
}

// explainWithheldLogins says why a job's build cannot pull with the worker's logins; "" if it can.
func (e *Executor) explainWithheldLogins(job *pb.DockerJob) string {
	switch {
	case e.cfg.AreLoginsLimited: // no Dockerfile gets them, since any other Dockerfile could then use the pulled image
		return "the worker lends its own logins to Dockerfiles only with --registry-logins-for '*'"
	case e.cfg.Engine.PushesInBuild() && (job.GetPush() != "" || job.GetCacheTo() != ""):
		return "with buildkitd, the worker lends its own logins to no job that pushes an image or a cache"
	}
	return ""
}

// buildWithWorkerLogins calls build with the worker's registry logins added to the request's
// configuration, unless they are withheld. They are not masked in the log: no step gets them, and
// masking would confirm a step's correct guess.
func (e *Executor) buildWithWorkerLogins(ctx context.Context, r Request, out io.Writer, build func() error) error {
	if e.cfg.WorkerLoginDir == "" || e.explainWithheldLogins(r.Job) != "" {
		return build()
	}
	config, err := e.readWorkerLogins(ctx, r)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err != nil { // go on, since the build may need none of the logins
		e.area.Log.Warn("could not read the worker's registry logins", "dir", e.cfg.WorkerLoginDir, "error", err)
		if _, err := fmt.Fprintln(out, "The worker could not read all of its registry logins: its own log says why"); err != nil {
			return err
		}
	}
	if config == nil {
		return build()
	}
	if err := e.writeDockerConfig(r, config); err != nil {
		return err
	}
	err = build()
	return withCleanupError(err, e.writeDockerConfig(r, r.Logins.Config()))
}

// readWorkerLogins returns a config.json with the job's and the worker's logins; nil if a credential helper hangs.
func (e *Executor) readWorkerLogins(ctx context.Context, r Request) (config []byte, err error) {
	err = outage.CallWithin(ctx, "the credential helper in the worker's Docker configuration",
		outage.AnswerTimeout, func(ctx context.Context) (err error) {
			config, err = syncs.Await(ctx, func() ([]byte, error) {
				return r.Logins.ConfigWithWorkerLogins(e.cfg.WorkerLoginDir, r.loginPrecedence, r.namesRegistry)
			})
			return err
		})
	return config, err
}

// namesRegistry reports whether the Dockerfile, a build argument or a cache to import contains a registry's name.
func (r Request) namesRegistry(registry string) bool {
	dockerfile, _ := readDockerfile(r.Dockerfile) // the engine reports a Dockerfile that cannot be read
	texts := slices.Concat(r.buildArgs(), r.Job.GetCacheFrom(), []string{dockerfile})
	return slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(text, registry) })
}
