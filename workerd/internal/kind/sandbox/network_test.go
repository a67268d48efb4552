//go:build linux

package sandbox_test

import (
	"bytes"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/privatenet"
	world "github.com/weirbuild/weir/workerd/internal/container/privatenet/privatenettest"
	"github.com/weirbuild/weir/workerd/internal/jobdir"
	"github.com/weirbuild/weir/workerd/internal/kind/obuilder"
	"github.com/weirbuild/weir/workerd/internal/kind/obuilder/job"
)

// runBoth runs a script as a job in a container and as an OBuilder step, and returns their logs.
func (b *fixture) runBoth(network, script string) []string {
	b.Helper()
	j := shell(script)
	j.Network = network
	steps, err := job.New(job.Config{
		Settings: jobdir.Settings{WorkDir: filepath.Join(b.TempDir(), "steps")},
		Builder:  obuilder.Builder{Engine: b.engine.Engine},
		Networks: b.config.Networks,
	})
	testenv.Must(b.T, err)
	step := b.task(nil)
	step.Spec.Kind = &pb.JobSpec_Obuilder{Obuilder: &pb.ObuilderJob{Spec: `((from busybox) (shell /bin/sh -c) (run (network ` + network + `) (shell "` +
		strings.NewReplacer(`"`, `\"`, "\n", `\n`).Replace(script) + `")))`}}
	step.CacheScope = b.TempDir() // a new scope, so that the step is not found in the cache
	return []string{b.mustSucceed(b.executor, b.task(j)), b.mustSucceed(steps, step)}
}

func (b *fixture) mustSucceed(e executor.Executor, t executor.Task) string {
	b.Helper()
	var out bytes.Buffer
	if o, err := e.Run(b.Context(), t, &out); err != nil || o.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		b.Errorf("%v, %v\n%s", o, err, &out)
	}
	return out.String()
}

func TestPrivateNetworkOfContainers(t *testing.T) {
	world.Run(t, func(t *testing.T, _ *world.World) {
		b := newFixture(t, container.Limits{})
		for _, c := range []struct {
			network  string
			replaced bool
			want     string
		}{
			{"private", false, world.Reached},
			{"host", false, "\n127.0.0.1: 127.0.0.1.\n" + world.Worker + ": " + world.Worker + ".\n" + world.LinkLocal + ": " + world.LinkLocal + ".\n"},
			{"host", true, privatenet.ReplacedNote + "\n"},
			{"none", true, world.OutsideName + ": .\n" + world.HostsName + ": .\n"},
		} {
			b.config.Networks.ReplacesHost = c.replaced
			b.open()
			for _, log := range b.runBoth(c.network, world.Script) {
				isPrivate := b.config.Networks.IsPrivate(c.network)
				if !strings.Contains(log, c.want) || strings.Contains(log, world.Reached) != isPrivate {
					t.Errorf("network %s, replaced %v: the log lacks %q:\n%s", c.network, c.replaced, c.want, log)
				}
			}
		}
	})
}
