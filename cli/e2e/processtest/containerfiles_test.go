//go:build linux

package processtest

import (
	"bytes"
	"crypto/rand"
	"encoding/pem"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

// containerWorkers has the flags for each way to run containers.
var containerWorkers = map[string][]string{"plain": nil, "isolated": {"--isolate"}, "gvisor": {"--runtime", "runsc"}}

func TestContainersGetMountsAndSecretVariables(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	testenv.NeedRoot(t)
	testenv.Need(t, "runc", "runc")
	testenv.Need(t, "runsc", "runsc")
	testenv.Need(t, "slirp4netns", "slirp4netns")
	curl := testenv.Need(t, "curl", "curl")
	t.Parallel()
	w := start(t, local.Config{})
	v := newVault(w, "linux")
	image := enginetest.ServeBusybox(t) + "/curl"
	enginetest.PushBusyboxWith(t, image, enginetest.HostPrograms(t, curl))
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "from the intranet") }))
	defer server.Close()
	bundle := filepath.Join(weirtest.PublicDir(t), "ca-certificates.crt")
	w.Must(os.WriteFile(bundle, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o644))

	for name, flags := range containerWorkers {
		sdk := filepath.Join(weirtest.PublicDir(t), "sdk")
		worker := w.startWorker(nil, "linux", name, v.workerCap, 2, append([]string{"--allow-sandbox", "--obuilder-min-free", "0",
			"--container-mount", bundle + ":/etc/ssl/machine-ca.crt", "--container-mount", sdk + ":/opt/sdk"}, flags...)...)
		w.WaitUntil("the worker to miss its mount", func() bool {
			return strings.Contains(w.weir(w.AdminFile, "worker", "show", "linux", name).Out, "--container-mount")
		})
		w.Must(os.Mkdir(sdk, 0o777))
		w.Must(os.WriteFile(sdk+"/version", []byte("sdk 7\n"), 0o644))

		submit := func(args ...string) answer {
			return w.weir(v.ci, slices.Concat([]string{"submit", "--pool", "linux", "--image", image}, args)...)
		}
		w.checkAnswer(submit("--network", "host", "--env", "SSL_CERT_FILE=/etc/ssl/machine-ca.crt", "--", curl, "-sS", server.URL), 0, "from the intranet")
		w.checkAnswer(submit("--", "sh", "-c", "cat /opt/sdk/version; ! touch /opt/sdk/new && ! echo >>/etc/ssl/machine-ca.crt"), 0, "sdk 7")
		w.checkAnswer(submit("--service", "web="+image, "--service-port", "web:80", "--service-arg", "web:httpd", "--service-arg", "web:-fh/opt/sdk",
			"--", curl, "-sS", "http://web/version"), 0, "sdk 7")
		if info, err := os.Stat(bundle); err != nil || info.Sys().(*syscall.Stat_t).Uid != 0 {
			t.Errorf("%s: the operator's file has changed its owner: %v", name, err)
		}

		v.checkSecretVariable(name, "--image", image)
		if name == "plain" {
			v.checkSecretVariable(name)
		}
		w.Must(worker.Stop())
	}
}

// checkSecretVariable checks that a running job has its variable, and that no one else can read the value.
func (v *vault) checkSecretVariable(worker string, flags ...string) {
	v.t.Helper()
	value := "s3cr3t-" + rand.Text()
	const script = `echo "is $NPM_TOKEN, of ${#NPM_TOKEN} bytes"; test "$(cat "$WEIR_SECRETS/NPM_TOKEN")" = "$NPM_TOKEN" && echo same; sleep 1000`
	cmd := exec.Command(v.program, slices.Concat(
		[]string{"submit", "--pool", "linux", "--allow-shell", "--secret-env", "NPM_TOKEN"}, flags, []string{"--", "sh", "-c", script})...)
	cmd.Env = append(os.Environ(), "NPM_TOKEN="+value)
	job := v.launch(cmd, v.ci)
	v.WaitUntil("the job to show its variable", func() bool { return job.out.Contains(fmt.Sprintf("is ***, of %d bytes\nsame\n", len(value))) })
	id := fmt.Sprint(job.job())
	v.checkAnswer(v.weir(v.ci, "exec", "--job", id, "--", "sh", "-c", `echo "the shell has [$NPM_TOKEN]"`), 0, "the shell has []")
	if pids := findProcesses(value); len(pids) > 0 {
		v.t.Errorf("%s: the arguments of the processes %v have the secret", worker, pids)
	}
	// Ignore errors, because files come and go during the walk.
	_ = filepath.WalkDir(v.Dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return nil
		}
		isInMemory, _ := osfile.IsInMemory(path)
		if content, _ := os.ReadFile(path); !isInMemory && bytes.Contains(content, []byte(value)) {
			v.t.Errorf("%s: %s has the secret", worker, path)
		}
		return nil
	})
	v.ok(v.ci, "job", "cancel", id)
	job.wait()
}
