//go:build linux

package docker_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/kind/docker"
	"github.com/weirbuild/weir/workerd/internal/process/cgroup"
	"github.com/weirbuild/weir/workerd/testsupport/dockertest"
)

// smallLimits are limits that a fork bomb and a memory hog reach at once.
var smallLimits = cgroup.Limits{CPUs: 2, Memory: 96 << 20, PIDs: 60}

const (
	forkBomb  = "FROM busybox\nRUN i=0; while [ $i -lt 200 ]; do sleep 5 & i=$((i+1)); done; echo all\n"
	memoryHog = "FROM busybox\nRUN x=xxxxxxxxxxxxxxxx; while :; do x=$x$x; done\n"
)

// checkLimits checks that a fork bomb and a memory hog are stopped at their limits, with a message. A step
// within the limits is built, pushed and cached as usual.
func checkLimits(b *fixture, group string) {
	b.mustFail(nil, inlineJob(forkBomb), "exit code: ")
	o := b.mustFail(nil, inlineJob(memoryHog), "reached their memory limit of 96MiB")
	if o.ExitCode != 137 {
		b.Errorf("%v", o)
	}
	job := jobWithinLimits(group)
	job.Push = b.registry.host + "/app/modest:1"
	b.mustBuild(nil, job, "modest\n", "Pushed ")
}

func jobWithinLimits(group string) *pb.DockerJob {
	return inlineJob("FROM busybox\nRUN echo modest; grep -h -o " + group + " /proc/self/cgroup | head -n 1\n")
}

func TestBuildKitWithLimits(t *testing.T) {
	if !runInSubprocess(t) {
		return
	}
	group := fmt.Sprintf("weir-test-%d", os.Getpid())
	t.Cleanup(func() { removeGroup(t, group) }) // runs after buildkitd has ended
	c := docker.EngineConfig{Kind: docker.UseBuildKit, Limits: cgroup.Limits{PIDs: 60}}.WithCgroup(group)
	b := newFixture(t, func(b *fixture) docker.Engine {
		d := dockertest.StartBuildKit(t, b.registry.host)
		t.Setenv("PATH", d.Bin+":"+os.Getenv("PATH"))
		c.BuildkitAddr, c.Dir, c.Runner = d.Addr, filepath.Join(b.dir, "steps"), b.runner
		return openEngine(t, c)
	})
	// Without a memory limit there is no memory cgroup, and a build must still work.
	b.mustBuild(nil, inlineJob("FROM busybox\nRUN echo with any memory\n"), "\nwith any memory\n")

	c.Limits = smallLimits
	b.config.Engine = openEngine(t, c)
	var err error
	if b.executor, err = docker.New(b.config); err != nil {
		t.Fatal(err)
	}
	checkLimits(b, group)
	b.mustBuild(nil, jobWithinLimits(group), "---> cached; its log:\nmodest\n")

	_, _, err = docker.Open(t.Context(), docker.EngineConfig{
		Kind:         docker.UseBuildKit,
		BuildkitAddr: "tcp://127.0.0.1:1",
		Dir:          b.dir,
		Runner:       b.runner,
		Limits:       smallLimits,
	})
	if err == nil || !strings.Contains(err.Error(), "may be on another machine") {
		t.Errorf("an engine on another machine: %v", err)
	}
}

func openEngine(t *testing.T, c docker.EngineConfig) docker.Engine {
	t.Helper()
	e, _, err := docker.Open(t.Context(), c)
	testenv.Must(t, err)
	return e
}

// removeGroup removes a cgroup and the subgroups that BuildKit made, from the unified hierarchy or from
// each separate one.
func removeGroup(t *testing.T, group string) {
	t.Helper()
	(&fixture{T: t}).waitUntil("nobody to be in the cgroup", func() bool {
		var dirs []string
		for _, pattern := range []string{group + "/buildkit", group, "*/" + group + "/buildkit", "*/" + group} {
			found, _ := filepath.Glob(filepath.Join("/sys/fs/cgroup", pattern)) // the pattern is valid
			dirs = append(dirs, found...)
		}
		for _, dir := range dirs {
			_ = os.Remove(dir) // it may still be busy
		}
		return len(dirs) == 0
	})
}
