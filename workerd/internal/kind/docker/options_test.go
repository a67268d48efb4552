//go:build linux

package docker_test

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"encoding/json"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/kind/docker"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

// classicOnly is the same fixture with a docker that has no buildx.
func (b *fixture) classicOnly() *fixture {
	b.Helper()
	b.Setenv("DOCKER_CONFIG", b.TempDir())
	e, err := docker.OpenProgram(b.Context(), docker.EngineConfig{Dir: filepath.Join(b.TempDir(), "steps"), Runner: b.runner})
	if err != nil || !strings.Contains(e.String(), "without BuildKit") {
		b.Fatalf("%v, %v", e, err)
	}
	return b.withEngine(e)
}

// runSpec runs a job with options that all kinds of job have.
func (b *fixture) runSpec(job *pb.DockerJob, options *pb.JobSpec) (*pb.Outcome, string) {
	b.Helper()
	task := b.task(nil, job)
	task.Spec.Pull, task.Spec.ShmBytes = options.Pull, options.ShmBytes
	var out bytes.Buffer
	o, err := b.executor.Run(b.Context(), task, &out)
	if err != nil {
		b.Fatalf("%v\n%s", err, out.String())
	}
	return o, out.String()
}

// A job that the classic builder would get wrong is built unsquashed, or refused if there is no other
// builder.
func testNeedsBuildKit(b *fixture) {
	heredoc := inlineJob("FROM busybox\nRUN <<-EOF cat >> /file\n\tfrom a heredoc\nEOF\n")
	heredoc.Squash, heredoc.Push = true, b.registry.host+"/app:heredoc"
	b.mustBuild(nil, heredoc, "line 2 of the Dockerfile has a heredoc\n", "the image keeps its layers\n")
	if got := b.registry.readImageFile(b, "app:heredoc", "file"); got != "from a heredoc\n" {
		b.Errorf("pushed is %q", got)
	}
	asks := inlineJob("FROM scratch\nLABEL a=b\n")
	asks.Squash, asks.Buildkit = true, true
	b.mustBuild(nil, asks, "the image keeps its layers\n")
	base := inlineJob("FROM busybox\nVOLUME /data\n")
	base.Push = b.registry.host + "/app:volume"
	b.mustBuild(nil, base)
	writes := inlineJob("FROM " + base.Push + "\nRUN mkdir -p /data && echo kept > /data/file\n")
	writes.Squash, writes.Push = true, b.registry.host+"/app:written"
	why := "a base image has a volume"
	if b.hasContainerdStore {
		why = "error squashing image"
	}
	b.mustBuild(nil, writes, why, "the image keeps its layers\n")
	if got := b.registry.readImageFile(b, "app:written", "data/file"); got != "kept\n" {
		b.Errorf("pushed is %q", got)
	}

	b = b.classicOnly()
	heredoc.Squash, asks.Squash = false, false
	b.mustFail(nil, heredoc, "has a heredoc, but this worker has only Docker's classic builder: install buildx")
	b.mustFail(nil, asks, "needs BuildKit, because the job asks for it")
	b.mustBuild(nil, inlineJob("FROM busybox AS base\nARG A=1\nFROM base\nRUN echo \"A is [$A]\"\n"),
		"may give another result than BuildKit, because line 3", "\nA is []\n")
	git := b.newProject().commit(map[string]string{
		"a":                 "FROM scratch\nCOPY . /\n",
		"a.dockerignore":    "key",
		"b":                 "FROM scratch\nCOPY . /\n",
		"sub/.dockerignore": "->../a.dockerignore",
	})
	b.mustFail(git, pathJob("a"), "a .dockerignore file of its own")
	linked := pathJob("b")
	linked.Dir = "sub"
	b.mustFail(git, linked, "leads out of the context")
	// Another case needs the daemon to lack library/busybox.
	if err := remote.Write(b.registry.ref(b, "foreign/busybox"), enginetest.Busybox(b.T)); err != nil {
		b.Fatal(err)
	}
	foreign := inlineJob("FROM " + b.registry.host + "/foreign/busybox\nLABEL for=s390x\n")
	foreign.Platform = "linux/s390x"
	if o := b.mustFail(nil, foreign, ""); !strings.Contains(o.Message, "platform") && !strings.HasPrefix(o.Message, "No such image") {
		// the message depends on Docker's release and image store
		b.Errorf("a base for another platform: %v", o)
	}
	foreign.Dockerfile = &pb.DockerJob_Contents{Contents: "FROM --platform=linux/" + runtime.GOARCH + " busybox\nLABEL for=s390x\n"}
	b.mustFail(nil, foreign, "instead of linux/s390x")
}

// The classic builder honours a job's options, such as the context directory and build arguments.
func testClassicOptions(b *fixture) {
	b = b.classicOnly()
	testContextSubdirectory(b)
	testBuildArguments(b)
	testNoCacheAndPull(b)
	testSharedMemory(b)
	job := inlineJob("FROM busybox\nLABEL for=here\n")
	job.Platform = "linux/" + runtime.GOARCH
	b.mustBuild(nil, job)
}

// The context can be a subdirectory of the checkout, with its own .dockerignore, and has the same modes
// under any umask.
func testContextSubdirectory(b *fixture) {
	const list = "FROM busybox\nCOPY . /src/\nRUN cd /src; echo has $(stat -c %n:%a $(find * | sort)).\n"
	git := b.newProject().commit(map[string]string{"build/Dockerfile": list, ".dockerignore": "file\n", "app,1/.dockerignore": "ignored\n", "app,1/ignored": "",
		"app,1/file": "", "app,1/sub/x": "", "link": "->app,1", "up": "->..", "absolute": "->" + b.TempDir()})
	defer syscall.Umask(syscall.Umask(0o077))
	job := pathJob("build/Dockerfile")
	job.Dir = "app,1"
	b.mustBuild(git, job, "has file:644 sub:755 sub/x:644.\n")
	job = inlineJob(list)
	job.Dir = "link"
	b.mustBuild(git, job, "has Dockerfile:644 file:644 sub:755 sub/x:644.\n")
	for dir, says := range map[string]string{
		"nosuch":           "does not exist",
		"build/Dockerfile": "is not a directory",
		"up":               "leads outside",
		"absolute":         "leads outside",
	} {
		job.Dir = dir
		b.mustFail(git, job, fmt.Sprintf("(--dir) %q %s", dir, says))
	}
}

// A build argument of any name reaches the build, and never affects the engine's program.
func testBuildArguments(b *fixture) {
	job := inlineJob("FROM busybox\nARG my-arg\nARG a.b\nARG größe\nARG a,b\nARG DOCKER_HOST\nARG PASSED=unset\nRUN [\"env\"]\n")
	args := map[string]string{"my-arg": "1", "a.b": " 2, x=y ", "größe": `"3`, "a,b": "4", "DOCKER_HOST": "unix:///nosuch", "PASSED": ""}
	var want []string
	for name, value := range args {
		want = append(want, "\n"+name+"="+value+"\n")
	}
	maps.Copy(args, map[string]string{"--ulimit stack": "1:1", "PATH": "/nosuch", "--help": "", " ": "blank", "two\nlines": "x"})
	for name, value := range args {
		job.BuildArgs = append(job.BuildArgs, &pb.EnvVar{Name: name, Value: value})
	}
	b.mustBuild(nil, job, want...)
}

// A job can have its steps run again, and its base image's tag resolved again.
func testNoCacheAndPull(b *fixture) {
	repository := "fresh/" + strings.ToLower(rand.Text())
	b.registry.publishVersion(b, repository, "one")
	if _, keepsImages := b.config.Engine.(*docker.Program); keepsImages {
		b.commandOutput("docker", "pull", b.registry.host+"/"+repository)
	}
	job := inlineJob("FROM " + b.registry.host + "/" + repository + "\nRUN echo on $(cat /version) run $(cat /proc/sys/kernel/random/uuid)\n")
	ran := regexp.MustCompile(`on one run \S+`)
	_, first := b.run(nil, job)
	job.NoCache = true
	if _, again := b.run(nil, job); ran.FindString(again) == "" || ran.FindString(again) == ran.FindString(first) {
		b.Errorf("first:\n%s\nwithout a cache:\n%s", first, again)
	}
	b.registry.publishVersion(b, repository, "two")
	job.NoCache = false
	if o, output := b.runSpec(job, &pb.JobSpec{Pull: true}); !strings.Contains(output, "on two run") ||
		!strings.HasSuffix(o.Message, b.registry.digest(b, repository)) {
		b.Errorf("%v\n%s", o, output)
	}
}

func testSharedMemory(b *fixture) {
	if o, output := b.runSpec(inlineJob("FROM busybox\nRUN df -k /dev/shm\n"), &pb.JobSpec{ShmBytes: 200 << 20}); !strings.Contains(output, " 204800 ") {
		b.Errorf("%v\n%s", o, output)
	}
}

func testSharedMemoryRefused(b *fixture) {
	if o, _ := b.runSpec(inlineJob("FROM busybox\n"),
		&pb.JobSpec{ShmBytes: 200 << 20}); o.Kind != pb.OutcomeKind_OUTCOME_FAILED ||
		!strings.Contains(o.Message, "ignores --shm-size") {
		b.Errorf("%v", o)
	}
}

// All names are checked before the build, pushed, and reported.
func testSeveralPushes(b *fixture) {
	job := inlineJob("FROM scratch\nCOPY Dockerfile /twice\n")
	host := b.registry.host + "/"
	job.Push, job.MorePushes = host+"app/twice:1.4", []string{host + "app/twice:latest", host + "other:1"}
	if o, output := b.run(nil, job); output != "" || !strings.Contains(o.Message, "does not allow pushes to "+host+"other") {
		b.Errorf("%v\n%s", o, output)
	}
	job.MorePushes[1] = host + "app/thrice:1"
	o, output := b.run(nil, job)
	var want []string
	for _, name := range []string{"app/twice:1.4", "app/twice:latest", "app/thrice:1"} {
		want = append(want, host+name+"@"+b.registry.digest(b, name))
		if !strings.Contains(output, "\nPushed "+want[len(want)-1]+"\n") {
			b.Errorf("the log does not report %s:\n%s", name, output)
		}
	}
	if o.Output != strings.Join(want, "\n") {
		b.Errorf("%v, want %q", o, want)
	}

	job.MorePushes[1] = host + "app/refused:1"
	b.registry.denyPaths("/app/refused/")
	defer b.registry.denyPaths("")
	b.mustFail(nil, job, "push "+job.MorePushes[1]+": ")
}

func twoPlatforms(b *fixture) *pb.DockerJob {
	job := inlineJob("FROM scratch\nARG TARGETARCH\nCOPY Dockerfile /$TARGETARCH\n")
	job.Platform, job.MorePlatforms, job.Push = "linux/amd64", []string{"linux/arm64"}, b.registry.host+"/app:platforms"
	return job
}

// A build for several platforms gives one image.
func testSeveralPlatforms(b *fixture) {
	job := twoPlatforms(b)
	job.Squash = true
	o := b.mustBuild(nil, job, "keeps its layers\n")
	if want := b.registry.host + "/app@" + b.registry.digest(b, "app:platforms"); o.Output != want {
		b.Errorf("output %q, want %q", o.Output, want)
	}
	index, err := remote.Index(b.registry.ref(b, "app:platforms"))
	if err != nil {
		b.Fatal(err)
	}
	manifest, err := index.IndexManifest()
	if err != nil {
		b.Fatal(err)
	}
	for _, arch := range []string{"amd64", "arm64"} {
		at := slices.IndexFunc(manifest.Manifests, func(d v1.Descriptor) bool { return d.Platform.Architecture == arch })
		if at < 0 || b.registry.readImageFile(b, "app@"+manifest.Manifests[at].Digest.String(), arch) != job.GetContents() {
			b.Errorf("no image for %s in %v", arch, manifest.Manifests)
		}
	}
}

func testSeveralPlatformsRefused(b *fixture) {
	b.mustFail(nil, twoPlatforms(b), "cannot build one image for several platforms")
}

func testImageLabels(b *fixture) {
	const text = `a,b=c "$PATH" 'x' \\ é `
	for _, squash := range []bool{false, true} {
		job := inlineJob("FROM busybox\nLABEL text=old\nRUN touch /labelled\n")
		job.Squash, job.Push = squash, b.registry.host+"/app:labels"
		job.ImageLabels = []*pb.Label{{Name: "text", Value: text}, {Name: "--empty"}}
		b.mustBuild(nil, job)
		var image struct {
			Config struct{ Labels map[string]string }
		}
		testenv.Must(b, json.Unmarshal(b.readImageConfig("app:labels"), &image))
		if got := image.Config.Labels; !maps.Equal(got, map[string]string{"text": text, "--empty": ""}) {
			b.Errorf("with squash %v, the labels are %q", squash, got)
		}
	}
}

func (b *fixture) readImageConfig(name string) []byte {
	b.Helper()
	image, err := remote.Image(b.registry.ref(b, name))
	testenv.Must(b, err)
	config, err := image.RawConfigFile()
	testenv.Must(b, err)
	return config
}
