//go:build linux && !quick

package replaytest

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/testsupport/dockertest"
)

// These aspects of a CI step are compared too.
const (
	artifact   = "the artifact"
	jobsCommit = "the commit in the job"
	cachedFile = "the file in the cache"
	imageFiles = "the files in the image"
)

// checkScript builds, and fails if a generated file was outdated.
var checkScript = markAnswer(jobsCommit, "git log -1 --format=%H 2>/dev/null") +
	"make -sB\n" + `test -z "$(git status --porcelain 2>/dev/null)"`

// cacheScript shows which build has last changed the cache.
var cacheScript = markAnswer(cachedFile, "cat ~/.cache/last 2>/dev/null") + "mkdir -p ~/.cache; cp src/a.txt ~/.cache/last\n"

// addDockerfile describes an image in which a source replaces another file of the same size. That file
// has a number, so that projects share no layers.
const addDockerfile = `
mkdir defaults; echo %03d >defaults/a.txt
printf '%%s\n' 'FROM scratch' 'COPY defaults /' 'COPY src /' >Dockerfile`

// finishCheckout names the project, and prints the commit. It also gives the replaced file a time of its own,
// as a slower checkout would. BuildKit itself is wrong otherwise.
const finishCheckout = `
git remote set-url origin https://git.example.org/%s.git
touch -d '1 minute ago' defaults/a.txt; git update-index -q --refresh
git rev-parse HEAD`

// team is a user with CI runners, an engine for images, and a second pool that has workers only while a job needs one.
type team struct {
	*user
	repository  string // for images
	workerFlags []string
	project     string // the directory of the current project
	projects    int    // how many were started
	names       int    // how many names were made
}

func startTeam(t *testing.T, program, registry, repository string) *team {
	daemon := dockertest.StartBuildKit(t, registry)
	t.Setenv("PATH", daemon.Bin+":"+os.Getenv("PATH"))
	m := &team{repository: registry + "/" + repository}
	m.workerFlags = []string{
		"--docker", "buildkit", "--buildkit-addr", daemon.Addr, "--buildkit-root", daemon.Root(),
		"--dockerfile-min-free", "0", "--allow-push", m.repository,
	}
	m.user = startUser(t, program, m.workerFlags...)
	m.RunAsAdmin("pool", "create", "empty", "--lease-ttl", "1m", "--worker-cap", m.Path("empty.cap"))
	return m
}

func (m *team) makeName(prefix string) string {
	m.names++
	return fmt.Sprint(prefix, m.names)
}

func (m *team) startProject() {
	m.projects++
	m.project = fmt.Sprint("project", m.projects)
	m.Must(os.MkdirAll(m.Path(m.project, usersTree), 0o755))
	m.runScript(m.project+"/"+usersTree, createProject+fmt.Sprintf(addDockerfile, m.projects))
}

func (m *team) pushCommit(e event) {
	m.runScript(m.project+"/"+usersTree, e.script+"\n"+commitAll+"\ngit push -q origin HEAD:"+e.ref)
}

// startRunner gives the next commands the home and the variables of a fresh runner. It returns the runner's checkout.
func (m *team) startRunner(e event) (tree string) {
	runner := m.makeName("runner")
	commit := m.runScript(m.project+"/"+usersTree, checkOutByHash(runner)+fmt.Sprintf(finishCheckout, m.project))
	m.variables = []string{
		"HOME=" + m.Path(runner+"-home"), "CI=true", "GITHUB_ACTIONS=true",
		"GITHUB_EVENT_NAME=" + e.name, "GITHUB_REF=" + e.ref, "GITHUB_SHA=" + strings.TrimSpace(commit),
	}
	return m.project + "/" + runner
}

// runPlainly returns the aspects of a step that does its work without weir.
func (m *team) runPlainly(p pair, e event) map[string]string {
	tree := m.startRunner(e)
	switch {
	case p.isRefused():
		return map[string]string{exitCode: "2\n"}
	case p.has(dockerfile):
		return map[string]string{exitCode: "0\n", imageFiles: m.runScript(tree, "cd src; grep -H . *")}
	}
	r := weirtest.Run(m.TB, m.command(tree, "sh", "-c", checkScript))
	aspects := parseAnswers(r.Out)
	aspects[exitCode] = fmt.Sprintln(r.Code)
	aspects[artifact] = m.readArtifact(tree)
	return aspects
}

func (m *team) readArtifact(tree string) string { return m.runScript(tree, "cat build/app || true") }

// runStep runs weir on a fresh runner.
func (m *team) runStep(p pair, e event) jobResult {
	tree, image := m.startRunner(e), m.repository+":"+m.makeName("tag")
	var stdout, stderr strings.Builder
	step := m.command(tree, slices.Concat([]string{m.Binary, "run"}, listArguments(p, image))...)
	step.Stdout, step.Stderr = &stdout, &stderr
	m.Must(step.Start())
	if p.has(emptyPool) {
		defer m.growEmptyPool()()
	}
	err := step.Wait()
	aspects := parseAnswers(stdout.String())
	aspects[exitCode] = fmt.Sprintln(step.ProcessState.ExitCode())
	aspects[artifact] = m.readArtifact(tree)
	if err == nil && p.has(dockerfile) {
		aspects[imageFiles] = m.listImageFiles(image)
	}
	return jobResult{aspects, stdout.String() + stderr.String()}
}

func listArguments(p pair, image string) (args []string) {
	script := checkScript
	if p.has(ciFlag) {
		args = append(args, "--ci", "auto")
	}
	if p.has(emptyPool) {
		args = append(args, "--pool", "empty")
	}
	if p.has(cacheBranch) {
		args = append(args, "--cache-branch", "main")
		script = cacheScript + script
	}
	if p.has(dockerfile) {
		return append(args, "--dockerfile", "Dockerfile", "--push", image)
	}
	return append(args, "--cache", "~/.cache", "--artifact", "build/app", "--", "sh", "-c", script)
}

// growEmptyPool starts a new worker once a job waits.
func (m *team) growEmptyPool() (shrink func()) {
	m.WaitUntil("a job waits", func() bool {
		pool, _ := m.AdminClient.Admin().GetPool(m.Context(), &pb.GetPoolRequest{Name: "empty"})
		return pool.GetQueued() > 0
	})
	flags := append([]string{"--pool", "empty", "--forget-on-exit", "--health-check", "0"}, m.workerFlags...)
	worker := m.StartHostWorker(nil, m.makeName("worker"), m.Path("empty.cap"), flags...)
	return func() {
		m.Must(worker.Signal(syscall.SIGTERM)) // it saves its caches first
		testenv.Receive(m.TB, worker.Done())
	}
}

// listImageFiles returns the name and the content of each file.
func (m *team) listImageFiles(reference string) string {
	ref, err := name.ParseReference(reference)
	m.Must(err)
	image, err := remote.Image(ref)
	m.Must(err)
	archive := mutate.Extract(image)
	defer archive.Close()
	var list strings.Builder
	for files := tar.NewReader(archive); ; {
		file, err := files.Next()
		if errors.Is(err, io.EOF) {
			return list.String()
		}
		m.Must(err)
		content, err := io.ReadAll(files)
		m.Must(err)
		fmt.Fprintf(&list, "%s:%s", file.Name, content)
	}
}
