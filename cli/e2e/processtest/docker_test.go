//go:build linux

package processtest

import (
	"bytes"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/testsupport/dockertest"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

// A Dockerfile is built from the checkout and the image is pushed. Its name and digest are returned to the
// submitter, and kept in the job's history.
func TestDockerJobs(t *testing.T) {
	testenv.NeedRoot(t)
	registry := enginetest.ServeBusybox(t)
	daemon := dockertest.StartBuildKit(t, registry)
	t.Setenv("PATH", daemon.Bin+":"+os.Getenv("PATH"))
	w := start(t, local.Config{Nodes: 1})
	workerCap, ci := w.createPool("images", nil), w.createClient("ci")
	w.worker("images", "plain", workerCap, 4)
	build := func(text string, more ...string) *command {
		file := filepath.Join(w.shared, "Dockerfile")
		w.Must(os.WriteFile(file, []byte(text), 0o600))
		return w.startWeir(ci, append([]string{"submit", "--pool", "images", "--dockerfile-from", file}, more...)...)
	}

	early := build("FROM busybox\nARG A\nRUN echo ok $A\n", "--build-arg", "A=b")
	w.WaitUntil("the job to wait for a worker with an engine", func() bool { return early.err.Contains("no connected worker of the pool takes docker jobs") })
	engine := []string{"--docker", "buildkit", "--buildkit-addr", daemon.Addr, "--buildkit-root", daemon.Root(), "--allow-push", registry + "/team"}
	short := w.startWorker(nil, "images", "short", workerCap, 4, append(engine, "--dockerfile-min-free", "100")...)
	w.WaitUntil("BuildKit's disk, which can never be all free, to be pruned in vain", func() bool {
		return strings.Contains(workerLog(w, "short"), "free enough disk space: remove other files")
	})
	if log := workerLog(w, "short"); strings.Contains(log, "last ran weir") {
		t.Errorf("a new worker warns of an old release's cache:\n%s", log)
	}
	w.Must(short.Stop())
	w.worker("images", "builder", workerCap, 4, append(engine, "--dockerfile-min-free", "0")...)
	a := early.wait()
	w.checkOutputHas(a, "\nok b\nJob succeeded\n")

	r := newRepository(w)
	defer r.serve()()
	a = build("FROM busybox\nCOPY . /src/\nRUN ls -A /src; cat /src/README\n", "--repo", r.url(), "--commit", r.commit, "--push", registry+"/team/app:1").wait()
	w.checkOutputHas(a, "\nREADME\nhello from git\n")
	pushed := regexp.MustCompile(`output: (` + registry + `/team/app@sha256:[0-9a-f]{64})\n`).FindStringSubmatch(a.Err)
	if a.Code != 0 || pushed == nil {
		t.Fatalf("exit code %d\n%s%s", a.Code, a.Err, a.Out)
	}
	id := regexp.MustCompile(`job (\d+) `).FindStringSubmatch(a.Err)[1]
	if shown := w.ok(w.AdminFile, "job", "show", id); !strings.Contains(shown, pushed[1]) {
		t.Errorf("the history does not have %s:\n%s", pushed[1], shown)
	}

	a = build("FROM busybox\nARG my-arg\nRUN [\"env\"]\nRUN df -k /dev/shm\n", "--build-arg", "my-arg=1", "--no-cache", "--pull", "--shm-size", "200MiB",
		"--push", registry+"/team/app:2", "--push", registry+"/team/app:latest").wait()
	w.checkOutputHas(a, "\nmy-arg=1\n")
	w.checkOutputHas(a, " 204800 ")
	if !regexp.MustCompile(`output: \S+/app:2@sha256:\w+\n.*output: \S+/app:latest@sha256:\w+\n`).MatchString(a.Err) {
		t.Errorf("two pushes are not reported:\n%s", a.Err)
	}

	out := w.Path("download")
	w.checkDownloaded(build("FROM scratch\nCOPY README /out/\n", "--repo", r.url(), "--commit", r.commit, "--platform", "linux/amd64,linux/arm64",
		"--artifact", "/*/out", "--download", out).wait(), out, "linux_amd64/out/README linux_arm64/out/README")

	w.checkImageFromCI(ci, registry+"/team/app:ci")

	w.checkRefused(build("FROM busybox\n", "--push", registry+"/other:1").wait(), 1, "this worker does not allow pushes to "+registry+"/other")
	w.checkRefused(build("FROM busybox\nRUN exit 9\n").wait(), 1, "failed (exit code 9)")
	w.checkRefused(build(" ").wait(), 4, "Dockerfile is empty")
	w.checkRefused(w.startWeir(ci, "submit", "--pool", "images", "--dockerfile", "Dockerfile").wait(), 4, "has no repository")
	w.checkRefused(build("FROM busybox\n", "--image", "busybox").wait(), 2, "two kinds of job")
	w.checkRefused(build("FROM busybox\n", "--memory", "1GiB").wait(), 2, "--memory has no effect with --dockerfile-from")

	slow := build("FROM busybox\nRUN echo begun; sleep 100000\n")
	w.WaitUntil("the build to run", func() bool { return slow.out.Contains("\nbegun\n") })
	slow.signal(syscall.SIGINT)
	w.checkRefused(slow.wait(), 5)

	w.worker("images", "small", workerCap, 4, append(engine, "--dockerfile-cache-size", "1MiB")...)
	w.WaitUntil("BuildKit's cache to be pruned to its size", func() bool {
		cache, err := exec.Command("buildctl", "--addr", daemon.Addr, "du").Output()
		return err == nil && !strings.Contains(string(cache), "MB\n")
	})
}

// checkoutWithTwins makes a runner's checkout with two files of one size, which git has written at the same time.
const checkoutWithTwins = `git init -q; mkdir defaults production
echo DEBUG=1 >defaults/env; touch -d @1700000000.25 defaults/env
echo DEBUG=0 >production/env; touch -d @1700000000.25 production/env
printf '%s\n' 'FROM busybox' 'COPY defaults/ /app/' 'COPY production/ /app/' 'RUN grep DEBUG=0 /app/env' >Dockerfile
git add .; git -c user.name=weir -c user.email=weir@localhost commit -q -m twins`

// checkImageFromCI reads the pushed layers, since a RUN step can see a file that they lack.
func (w *world) checkImageFromCI(capFile, image string) {
	cmd := w.WeirCommand(capFile, "run", "--ci", "github", "--pool", "images", "--dockerfile", "Dockerfile", "--push", image)
	cmd.Dir = w.makeTree(checkoutWithTwins)
	weirtest.MustRun(w.t, cmd)
	ref, err := name.ParseReference(image)
	w.Must(err)
	pushed, err := remote.Image(ref, remote.WithContext(w.ctx))
	w.Must(err)
	files := mutate.Extract(pushed)
	defer files.Close()
	archive, err := io.ReadAll(files)
	w.Must(err)
	if !bytes.Contains(archive, []byte("DEBUG=0\n")) || bytes.Contains(archive, []byte("DEBUG=1\n")) {
		w.t.Error("the image from weir run --ci has the file that was replaced")
	}
}
