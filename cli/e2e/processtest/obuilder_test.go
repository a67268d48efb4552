//go:build linux

package processtest

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

// OBuilder jobs go to workers that support them, copy from the checkout, and reuse the worker's cached
// results. A cancelled job leaves nothing behind.
func TestOBuilderJobs(t *testing.T) {
	testenv.NeedRoot(t)
	testenv.Need(t, "runc", "runc")
	w := start(t, local.Config{Nodes: 1})
	workerCap, ci := w.createPool("images", nil), w.createClient("ci")
	w.worker("images", "plain", workerCap, 4)
	build := func(spec string, more ...string) *command {
		file := filepath.Join(w.shared, "job.spec")
		w.Must(os.WriteFile(file, []byte("((from busybox) (shell /bin/sh -c)\n"+spec+")"), 0o600))
		return w.startWeir(ci, append([]string{"submit", "--pool", "images", "--obuilder", file}, more...)...)
	}

	early := build(`(run (shell "echo ok"))`)
	w.WaitUntil("the job to wait for a worker that knows OBuilder", func() bool {
		return early.err.Contains("no connected worker of the pool takes obuilder jobs")
	})
	w.worker("images", "builder", workerCap, 4, "--allow-obuilder", "--registry-mirror", "docker.io=http://"+enginetest.ServeBusybox(t))
	if a := early.wait(); a.Code != 0 || !strings.Contains(a.Out, "Building on builder\n(from busybox)\n") {
		t.Errorf("exit code %d\n%s%s", a.Code, a.Err, a.Out)
	}

	r := newRepository(w)
	defer r.serve()()
	steps := `(copy (src .) (dst /src/)) (run (shell "ls -A /src; cat /src/README"))`
	for _, c := range []struct{ commit, note, base string }{
		{r.commit, "hello from git\n---> saved as", "from cache"}, // the earlier job has fetched the base image
		{r.commit, "hello from git\n---> using", "from cache"},
		{r.nextCommit(), "hello again\n---> saved as", "from cache"},
	} {
		a := build(steps, "--repo", r.url(), "--commit", c.commit).wait()
		if a.Code != 0 || !strings.Contains(a.Out, "\nREADME\n"+c.note) || !strings.Contains(a.Out, c.base) {
			t.Errorf("exit code %d\n%s%s", a.Code, a.Err, a.Out)
		}
	}

	// The relative exclusion does not apply to what the absolute pattern selects.
	out := w.Path("download")
	w.checkDownloaded(build(`(workdir /src) (run (shell "mkdir /out; touch /out/app log; ln -s app /out/link"))`,
		"--artifact", "/out", "--artifact", "log", "--artifact", "!out", "--download", out).wait(), out, "log out/app out/link")

	a := build(`(run (shell "df -k /dev/shm; exit 9"))`, "--shm-size", "256MiB", "--pull").wait()
	w.checkRefused(a, 1, "failed (exit code 9)", `line 2, column 1: (run (shell "df -k /dev/shm; exit 9"))`)
	w.checkOutputHas(a, " (resolved just now)\n---> using")
	w.checkOutputHas(a, " 262144 ")
	w.checkRefused(build(`(rnu x)`).wait(), 2, "job.spec:2:1: unknown operation rnu")
	w.checkRefused(build(`(run (secrets (pw (target /pw))) (shell true))`).wait(), 2, "the spec needs secret pw")
	w.checkRefused(build(`(copy (src f) (dst /f))`).wait(), 1, "the build has no context to copy from")

	slow := build(`(run (shell "echo begun; sleep 100000"))`)
	w.WaitUntil("the build to run", func() bool { return slow.out.Contains("\nbegun\n") })
	slow.signal(syscall.SIGINT)
	w.checkRefused(slow.wait(), 5)
	left, err := os.ReadDir(filepath.Join(w.WorkerDir("builder"), "state", "obuilder", "sandbox", "state"))
	if err != nil || len(left) != 0 {
		t.Errorf("containers are left: %v, %v", left, err)
	}
}

// checkDownloaded checks that a command has succeeded, and the names of all files and links in dir.
func (w *world) checkDownloaded(a answer, dir, want string) {
	w.Helper()
	var names []string
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			names = append(names, name)
		}
		return err
	})
	if a.Code != 0 || err != nil || strings.Join(names, " ") != want {
		w.Errorf("exit code %d, downloaded %q (%v), want %s\n%s%s", a.Code, names, err, want, a.Err, a.Out)
	}
}
