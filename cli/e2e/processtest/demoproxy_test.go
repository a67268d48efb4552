//go:build linux

package processtest

import (
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
)

// The demo's repository is on this machine, which a company's proxy cannot reach.
func TestDemoBehindAProxy(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	var asked atomic.Pointer[string]
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked.Store(new(r.URL.String()))
		w.WriteHeader(http.StatusNotFound) // a failure that no worker waits out
	}))
	defer proxy.Close()
	dir := filepath.Join(weirtest.PublicDir(t), "demo")
	env := []string{"PATH=" + os.Getenv("PATH"), "HOME=" + t.TempDir(), "http_proxy=" + proxy.URL, "NO_PROXY=localhost"}
	var said weirtest.Buffer
	demo := exec.CommandContext(t.Context(), weirtest.Program(t), "dev", "--serve", "--dir", dir)
	demo.Env = env
	demo.Stderr = &said
	testenv.Must(t, demo.Start())
	defer func() {
		_ = demo.Process.Signal(syscall.SIGINT) // Wait reports an early end
		if err := demo.Wait(); err != nil {
			t.Errorf("weir dev: %v\n%s", err, &said)
		}
	}()
	testenv.WaitUntil(t, "weir dev to be ready", func() bool { return said.Contains("Ctrl-C stops everything") })

	submit := exec.CommandContext(t.Context(), "sh", "-ec", `. ./env; "$0" submit --repo $WEIR_REPO --commit $WEIR_COMMIT -- ls`, weirtest.Program(t))
	submit.Env = env
	submit.Dir = dir
	if r := weirtest.Run(t, submit); r.Code != 0 || !strings.Contains(r.Out, "Makefile") {
		t.Errorf("exit code %d:\n%s%s", r.Code, r.Out, r.Err)
	}
	if url := asked.Load(); url != nil {
		t.Errorf("the proxy was asked for %s", *url)
	}
}
