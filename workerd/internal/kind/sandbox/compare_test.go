//go:build linux

package sandbox_test

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-containerregistry/pkg/registry"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/fetch/fetchtest"
	"github.com/weirbuild/weir/workerd/internal/container/linux"
	"github.com/weirbuild/weir/workerd/internal/container/runc"
	"github.com/weirbuild/weir/workerd/internal/git"
	"github.com/weirbuild/weir/workerd/internal/jobdir"
	"github.com/weirbuild/weir/workerd/internal/kind/command"
	"github.com/weirbuild/weir/workerd/internal/kind/obuilder"
	"github.com/weirbuild/weir/workerd/internal/kind/obuilder/job"
	"github.com/weirbuild/weir/workerd/internal/kind/sandbox"
	"github.com/weirbuild/weir/workerd/supervise"
	"github.com/weirbuild/weir/workerd/testsupport/dockertest"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

// The same script gives the same results under Docker and in each kind of job, except for the
// listed differences.
func TestCompareWithDocker(t *testing.T) {
	enginetest.NeedUserNamespaces(t)
	b := newFixture(t, container.Limits{})
	docker := dockertest.StartDocker(t, dockertest.Docker20, registry.New(registry.Logger(log.New(io.Discard, "", 0))), "")
	image := docker.Registry + "/probe"
	publishProbeImage(t, image)
	script, err := os.ReadFile("testdata/probe.sh")
	testenv.Must(t, err)
	source := serveProject(t, map[string]string{"probe.sh": string(script), "run.sh": "#!/bin/sh\necho ran\n", "README": "text\n"})
	argv := []string{"busybox", "sh", "probe.sh"}

	clone := t.TempDir()
	testenv.Must(t, os.Chmod(clone, 0o755))
	output(t, "git", "clone", "--quiet", source.Url, clone)
	want := parseResults(output(t, filepath.Join(docker.Bin, "docker"),
		append([]string{"--host", docker.Host, "run", "--rm", "--init", "--network", "none", "--volume",
			clone + ":/workspace", "--workdir", "/workspace", image}, argv...)...))
	if listed := strings.Count(string(script), "\nprobe ") + 4; len(want) != listed || listed < 40 {
		t.Fatalf("Docker gave %d results of %d: %v", len(want), listed, want)
	}
	for probe, result := range want {
		if result == "fails" && probe != "core-dumps" { // Whether core dumps work depends on the machine's limit.
			t.Errorf("%s fails under Docker, so it compares nothing", probe)
		}
	}

	executors := b.openExecutors()
	steps := fmt.Sprintf(`((from %s) (shell /bin/sh -c) (workdir /workspace) (copy (src .) (dst /workspace/)) (run (shell "exec busybox sh probe.sh")))`, image)
	imageSpec := &pb.JobSpec{Git: source, Kind: &pb.JobSpec_Sandbox{Sandbox: &pb.SandboxJob{Image: image, Command: &pb.CommandJob{Argv: argv}}}}
	stepSpec := &pb.JobSpec{Git: source, Kind: &pb.JobSpec_Obuilder{Obuilder: &pb.ObuilderJob{Spec: steps}}}
	var running sync.WaitGroup
	for place, spec := range map[string]*pb.JobSpec{
		imageJob: imageSpec, isolatedImageJob: imageSpec, obuilderStep: stepSpec, isolatedStep: stepSpec,
		hostJob: {Git: source, Kind: &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: argv}}},
	} {
		running.Go(func() {
			var out bytes.Buffer
			o, err := executors[place].Run(t.Context(), executor.Task{Lease: 1, Job: "7", Attempt: 1, Pool: "p", Spec: spec}, &out)
			if err != nil || o.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED {
				t.Errorf("%s: %v, %v\n%s", place, o, err, &out)
				return
			}
			compareResults(t, place, parseResults(out.String()), want)
		})
	}
	running.Wait()
}

func compareResults(t *testing.T, place string, got, docker map[string]string) {
	t.Helper()
	intended := map[string]difference{}
	for _, d := range differences {
		for probe := range strings.FieldsSeq(d.probes) {
			if _, ok := docker[probe]; !ok {
				t.Errorf("the list of differences names %s, which is no probe", probe)
			}
			if slices.Contains(d.places, place) || slices.Contains(d.places, strings.TrimPrefix(place, isolated)) {
				intended[probe] = d
			}
		}
	}
	for probe, want := range docker {
		result, ran := got[probe]
		switch d, listed := intended[probe]; {
		case !ran:
			t.Errorf("%s: %s has no result", place, probe)
		case result != want && !listed:
			t.Errorf("%s: %s gives %q, and under Docker %q", place, probe, result, want)
		case result == want && listed && !d.varies:
			t.Errorf("%s: %s gives %q as under Docker, but is listed as a difference", place, probe, result)
		}
	}
}

func parseResults(out string) map[string]string {
	results := map[string]string{}
	for _, m := range regexp.MustCompile(`(?m)^probe (\S+?)=(.*)$`).FindAllStringSubmatch(out, -1) {
		results[m[1]] = m[2]
	}
	return results
}

// openExecutors returns the executors of a worker with a job user, keyed by the place names such as
// imageJob.
func (b *fixture) openExecutors() map[string]executor.Executor {
	t := b.T
	work := t.TempDir()
	testenv.Must(t, os.Chmod(work, 0o711))
	testenv.Must(t, os.Chmod(filepath.Dir(work), 0o711))
	user := &supervise.User{Name: "nobody", UID: 65534, GID: 65534}
	runner, err := supervise.New(t.Context())
	testenv.Must(t, err)
	t.Cleanup(runner.Close)
	source, err := git.New(t.Context(), git.Config{Dir: filepath.Join(b.dir, "git"), Runner: runner, JobUser: user})
	testenv.Must(t, err)
	protected, err := linux.Open(t.Context(), linux.Config{Dir: filepath.Join(b.dir, "isolated"), FastSync: true,
		Protections: runc.Protections{UserNamespace: true, Seccomp: true}})
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, protected.Close()) })
	executors := map[string]executor.Executor{}
	for prefix, engine := range map[string]*linux.Engine{"": b.engine, isolated: protected} {
		executors[prefix+imageJob], err = sandbox.New(sandbox.Config{
			Settings: jobdir.Settings{WorkDir: filepath.Join(work, prefix+"sandbox"), Source: source, JobUser: user},
			Engine:   engine,
		})
		testenv.Must(t, err)
		executors[prefix+obuilderStep], err = job.New(job.Config{
			Settings: jobdir.Settings{WorkDir: filepath.Join(work, prefix+"obuilder"), Source: source, JobUser: user},
			Builder:  obuilder.Builder{Engine: engine.Engine},
		})
		testenv.Must(t, err)
	}
	executors[hostJob], err = command.New(command.Config{
		Settings: jobdir.Settings{WorkDir: filepath.Join(work, "host"), Source: source, JobUser: user},
		Runner:   runner,
	})
	testenv.Must(t, err)
	return executors
}

// publishProbeImage pushes busybox with this machine's git and setcap, a second user, and a
// program that has a file capability.
func publishProbeImage(t *testing.T, image string) {
	t.Helper()
	read := func(file string) string {
		content, err := os.ReadFile(file)
		testenv.Must(t, err)
		return string(content)
	}
	capable := fetchtest.File("opt/weir-probe/grep", read(testenv.Need(t, "busybox", "busybox-static")), 0o755)
	const bindService = "\x01\x00\x00\x02\x00\x04\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00" // cap_net_bind_service=ep
	capable.Format, capable.PAXRecords = tar.FormatPAX, map[string]string{"SCHILY.xattr.security.capability": bindService}
	files := []fetchtest.Entry{
		fetchtest.Dir("root", 0o700), fetchtest.Dir("usr", 0o755), fetchtest.Dir("usr/bin", 0o755), fetchtest.Dir("opt", 0o755),
		fetchtest.Dir("opt/weir-probe", 0o755), fetchtest.Dir("opt/weir-probe/old", 0o755), capable,
		fetchtest.File("etc/passwd", "root:x:0:0::/root:/bin/sh\nada:x:1000:1000::/tmp:/bin/sh\n", 0o644),
		fetchtest.File("etc/group", "root:x:0:\nada:x:1000:\n", 0o644),
	}
	git, setcap := testenv.Need(t, "git", "git"), testenv.Need(t, "setcap", "libcap2-bin")
	files = append(files, fetchtest.Link(tar.TypeSymlink, "bin/git", git), fetchtest.Link(tar.TypeSymlink, "bin/setcap", setcap))
	enginetest.PushBusyboxWith(t, image, append(files, enginetest.HostPrograms(t, git, setcap)...))
}

func output(t *testing.T, program string, args ...string) string {
	t.Helper()
	out, err := exec.Command(program, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %q: %v\n%s", program, args, err, out)
	}
	return string(out)
}
