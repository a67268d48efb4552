//go:build linux

package packages

import (
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/cgi"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"

	"github.com/google/go-containerregistry/pkg/registry"
	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

// exampleServer is where a worker finds the examples' images and repository.
const exampleServer = "127.0.0.1:5000"

// exampleProject is a script that creates the git repository that the examples build. The stand-in
// for make in the test's golang image runs the same build.sh.
const exampleProject = `git init -q app; cd app
printf 'test:\n\tsh build.sh\n' >Makefile; touch requirements.txt
echo 'mkdir -p bin; printf "#!/bin/sh\necho self-test passed\n" >bin/app; chmod +x bin/app; echo "<testsuite/>" >junit.xml' >build.sh
echo '((from ` + exampleServer + `/golang:1.27) (shell /bin/sh -c) (run (shell "echo $((6*7))")))' >app.spec
git add .; git -c user.name=a -c user.email=a@example.org commit -qm first; git rev-parse HEAD`

// toolchains is a script that installs stubs for the examples' compilers and package managers,
// because the real ones need the internet.
const toolchains = `for tool in go npm pnpm cargo cmake mvn python3; do
	rm -f /usr/local/bin/$tool; printf '#!/bin/sh\nmkdir -p .venv/bin; ln -sf /bin/true .venv/bin/pip; ln -sf /bin/true .venv/bin/pytest\n' >/usr/local/bin/$tool
	chmod 755 /usr/local/bin/$tool
done`

// checkJobExamples runs the examples of the README and of docs/files.md on an installed worker.
// Pulling their images needs root's registry login on the worker, which the worker lets the client
// ci use.
func checkJobExamples(own, worker *machine) {
	t := own.t
	commit := strings.TrimSpace(own.run(exampleProject))
	serveExamples(worker, filepath.Join("/proc", own.pid, "root", homeDir))
	worker.run(toolchains + "\nmkdir /root/.docker; echo '" + string(enginetest.DockerConfig(exampleServer, "ci", "password")) + "' >/root/.docker/config.json")
	prefix := fmt.Sprintf(`cd app; ln -sf ../weir-cluster/ci.cap ci.cap; echo ci.cap >.git/info/exclude
		export WEIR_CAPABILITY=ci.cap WEIR_POOL=linux REPO=http://%s/app/.git SHA=%s CI_PIPELINE_ID=1 CI_JOB_NAME=test
		WEIR_REPO=$REPO WEIR_COMMIT=$SHA
		`, exampleServer, commit)
	own.expect(prefix+"weir submit --image "+exampleServer+"/golang:1.27 -- true", 1, "registry-logins-for")
	worker.run("sed -i 's/^# registry-logins-for/registry-logins-for/' /etc/weir/worker.yaml; systemctl restart weir-worker")

	local := strings.NewReplacer("\\\n", " ", "https://git.example.org/app.git", "$REPO",
		"golang:", exampleServer+"/golang:", "postgres:", exampleServer+"/postgres:")
	jobNumber, count, settings := regexp.MustCompile(` 4[234]\b`), 0, ""
	for _, page := range []string{"README.md", "docs/files.md"} {
		for i, block := range strings.Split(local.Replace(readText(t, "../../../"+page)), "```") {
			if text, ok := strings.CutPrefix(block, "yaml\n"); ok {
				settings = text
			}
			for line := range strings.Lines(block) {
				if strings.Contains(line, "--dockerfile") {
					continue // This worker has no engine for Dockerfiles.
				}
				if i%2 == 1 && regexp.MustCompile(`^weir (run|submit|job) `).MatchString(line) {
					own.run(prefix + "built=$(cat ../built 2>/dev/null || :)\n" + jobNumber.ReplaceAllString(line, " $$built"))
					count++
					if strings.Contains(line, "--artifact") {
						own.run(prefix + "rm out/bin/app out/junit.xml; weir jobs --limit 1 | awk 'NR == 2 { print $1 }' >../built")
					}
				}
			}
		}
	}
	if count < 10 || settings == "" {
		t.Errorf("found only %d examples, and this .weir.yaml: %s", count, settings)
	}
	own.run(prefix + "cat >.weir.yaml <<'END'\n" + settings + "END\nweir run -- make test; [ -x out/bin/app ]")
	own.expect(prefix+"weir submit --obuilder app.spec", 0, "\n42\n")
}

// serveExamples runs a registry that needs a login, and a git server for a directory, on a machine's loopback.
func serveExamples(m *machine, repositories string) {
	images := registry.New(registry.Logger(log.New(io.Discard, "", 0)))
	open := httptest.NewServer(images)
	defer open.Close()
	enginetest.PushExampleImages(m.t, open.Listener.Addr().String())
	git, err := exec.LookPath("git")
	m.must(err)
	routes := http.NewServeMux()
	routes.Handle("/", &cgi.Handler{
		Path: git,
		Args: []string{"http-backend"},
		Env:  []string{"GIT_PROJECT_ROOT=.", "GIT_HTTP_EXPORT_ALL=1"},
		Dir:  copyRepositories(m, repositories),
	})
	routes.HandleFunc("/v2/", func(w http.ResponseWriter, r *http.Request) {
		if _, password, _ := r.BasicAuth(); password != "password" {
			w.Header().Set("WWW-Authenticate", `Basic realm="images"`)
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		images.ServeHTTP(w, r)
	})
	server := &httptest.Server{Listener: m.listen(exampleServer), Config: &http.Server{Handler: routes}}
	server.Start()
	m.t.Cleanup(server.Close)
}

// copyRepositories copies the project from the test machine's file system to a temporary directory,
// because the git server would not find it inside the machine.
func copyRepositories(m *machine, from string) string {
	dir := m.t.TempDir()
	run(m.t, exec.Command("cp", "-a", filepath.Join(from, "app"), dir))
	return dir
}

// listen opens a port in the machine's network.
func (m *machine) listen(address string) (l net.Listener) {
	namespace, err := os.Open("/proc/" + m.pid + "/ns/net")
	m.must(err)
	defer namespace.Close()
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // the thread ends with the goroutine
		if err = unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET); err == nil {
			l, err = net.Listen("tcp", address)
		}
	}()
	<-done
	m.must(err)
	return l
}
