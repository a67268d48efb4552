//go:build linux

package processtest

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/cli/internal/ocluster/oclustertest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

// The repository has a pointer, and its server refuses the file.
func TestOnlyAGatewaysJobKeepsLFSPointers(t *testing.T) {
	testenv.NeedRoot(t)
	testenv.Need(t, "git-lfs", "git-lfs")
	t.Parallel()
	root := t.TempDir()
	create := exec.Command("sh", "-ec", `git init -q app; cd app; echo '*.bin filter=lfs' >.gitattributes
		printf 'version https://git-lfs.github.com/spec/v1\noid sha256:%064d\nsize 1\n' 1 >model.bin
		git add .; git -c user.name=a -c user.email=a@localhost commit -qm pointer; git rev-parse HEAD`)
	create.Dir = root
	create.Env = append(os.Environ(), weirtest.GitEnv...)
	commit := strings.TrimSpace(weirtest.MustRun(t, create))
	routes := http.NewServeMux()
	routes.Handle("/", weirtest.GitHandler(t, root))
	routes.HandleFunc("/app.git/info/lfs/", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) })
	server := httptest.NewServer(routes)
	defer server.Close()
	url := server.URL + "/app"
	const steps = `((from %s/library/busybox) (shell /bin/sh -c) (copy (src model.bin) (dst /)) (run (shell "cat /model.bin")))`
	spec := fmt.Sprintf(steps, enginetest.ServeBusybox(t))

	withoutLFS := weirtest.PublicDir(t)
	for _, name := range []string{"git", "runc"} {
		testenv.Must(t, os.Symlink(testenv.Need(t, name, name), filepath.Join(withoutLFS, name)))
	}
	for path, failure := range map[string]string{os.Getenv("PATH"): "could not be fetched", withoutLFS: "has no git-lfs"} {
		c := startGatewayCluster(t, local.Config{Nodes: 1})
		oclustertest.StartGateway(&c.Fixture, []string{c.Binary}, "g1", c.ports[0])
		c.StartHostWorker([]string{"env", "PATH=" + path}, "w1", c.Path("worker.cap"), "--allow-obuilder", "--obuilder-min-free", "0")

		built := testenv.Receive(t, c.client.Submit(oclustertest.Build{Pool: "p", Spec: spec, Repository: url, Commits: []string{commit}}))
		if built.Err != nil || !strings.Contains(built.Log, "oid sha256:") {
			t.Errorf("the gateway's job has ended with %v:\n%s", built.Err, built.Log)
		}
		// The worker has cached the steps of that job, and must not use them for this one.
		testenv.Must(t, os.WriteFile(c.Path("spec"), []byte(spec), 0o644))
		submit := []string{"submit", "--pool", "p", "--repo", url, "--commit", commit, "--obuilder", c.Path("spec")}
		own := weirtest.Run(t, c.WeirCommand(c.Path("ci.cap"), submit...))
		if own.Code != 1 || !strings.Contains(own.Err, failure) {
			t.Errorf("weir's own job has ended with %+v", own)
		}
	}
}
