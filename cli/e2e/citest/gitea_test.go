//go:build linux

package citest

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

const (
	giteaUser    = "ada"
	strangerUser = "bob" // may only read giteaUser's repositories
)

const giteaConfig = `WORK_PATH = %s
I_AM_BEING_UNSAFE_RUNNING_AS_ROOT = true
[server]
HTTP_ADDR = 127.0.0.1
HTTP_PORT = %d
ROOT_URL = http://127.0.0.1:%[2]d/
DISABLE_SSH = true
OFFLINE_MODE = true
[api]
MAX_RESPONSE_ITEMS = 1000
[database]
DB_TYPE = sqlite3
[security]
INSTALL_LOCK = true
PASSWORD_HASH_ALGO = pbkdf2_v1
[cron.update_checker]
ENABLED = false
[actions]
DEFAULT_ACTIONS_URL = self
[log]
LEVEL = Warn
`

const runnerConfig = `log:
  level: error
runner:
  capacity: 4
  fetch_interval: 1s
  fetch_timeout: 60s
  labels: ["ubuntu-latest:host"]
cache:
  enabled: false
host:
  workdir_parent: %s/work
`

// gitea is a Gitea server on loopback, with two users and a runner that runs steps on this machine.
type gitea struct {
	world              *world
	dir, url, password string
	action             string // the text of action.yml, with its settings
	checkAction        string // the text of check.yml
	capability         string // the capability of the weir client that the workflows use
	runner             *exec.Cmd
	user               string // the user as whom the API is called
	env                []string
	browser            *http.Client // holds the user's web session
	processes          []*exec.Cmd
}

func (g *gitea) startServerAndRunner() error {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	port := listener.Addr().(*net.TCPAddr).Port
	token := rand.Text() + rand.Text()
	g.url, g.password = fmt.Sprintf("http://127.0.0.1:%d", port), rand.Text()
	g.env = append(g.env, "GITEA_WORK_DIR="+g.dir, "GITEA_RUNNER_REGISTRATION_TOKEN="+token)
	err = errors.Join(listener.Close(),
		os.WriteFile(filepath.Join(g.dir, "app.ini"), fmt.Appendf(nil, giteaConfig, g.dir, port), 0o600),
		os.WriteFile(filepath.Join(g.dir, "runner.yml"), fmt.Appendf(nil, runnerConfig, g.dir), 0o600))
	if err != nil {
		return err
	}
	config := "--config=" + filepath.Join(g.dir, "app.ini")
	if err := g.runProgram(*giteaProgram, config, "migrate"); err != nil {
		return err
	}
	for _, user := range []string{giteaUser, strangerUser} {
		err := g.runProgram(*giteaProgram, config, "admin", "user", "create", "--username", user, "--password", g.password,
			"--email", user+"@example.org", "--must-change-password=false")
		if err != nil {
			return err
		}
	}
	if err := g.startProcess(*giteaProgram, config, "web"); err != nil {
		return err
	}
	if err := waitFor("Gitea to answer", func() error { return g.callAPI("GET", "/version", nil, nil) }); err != nil {
		return err
	}
	if err := g.runProgram(*runnerProgram, "register", "--config", "runner.yml", "--no-interactive", "--instance", g.url, "--token", token); err != nil {
		return err
	}
	return errors.Join(g.startRunner(), g.signIn())
}

func (g *gitea) startRunner() error {
	if err := g.startProcess(*runnerProgram, "daemon", "--config", "runner.yml"); err != nil {
		return err
	}
	g.runner = g.processes[len(g.processes)-1]
	return nil
}

// restartRunner stops the runner as a service manager does, and starts it again.
func (g *gitea) restartRunner() error {
	if err := g.runner.Process.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	_ = g.runner.Wait() // its exit code does not matter
	g.processes = slices.DeleteFunc(g.processes, func(cmd *exec.Cmd) bool { return cmd == g.runner })
	return g.startRunner()
}

func (g *gitea) stopProcesses() {
	for _, cmd := range g.processes {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		_ = cmd.Wait()
	}
}

func (g *gitea) runProgram(program string, args ...string) error {
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Env = g.dir, g.env
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", program, err, out)
	}
	return nil
}

func (g *gitea) startProcess(program string, args ...string) error {
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Env = g.dir, g.env
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return err
	}
	g.processes = append(g.processes, cmd)
	return nil
}

// asUser returns a client of the same server for another user.
func (g *gitea) asUser(user string) *gitea {
	return &gitea{dir: g.dir, url: g.url, password: g.password, user: user, env: g.env}
}

// callAPI calls Gitea's API. It decodes the answer as JSON, unless reply is a *string or nil.
func (g *gitea) callAPI(method, path string, request, reply any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	req, err := http.NewRequest(method, g.url+"/api/v1"+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.SetBasicAuth(g.user, g.password)
	req.Header.Set("Content-Type", "application/json")
	answer, err := readAnswer(http.DefaultClient.Do(req))
	if err != nil || reply == nil {
		return err
	}
	if text, ok := reply.(*string); ok {
		*text = string(answer)
		return nil
	}
	return json.Unmarshal(answer, reply)
}

// pushFiles commits files on top of a repository's main branch, or of the branch if that exists, and pushes the branch.
func (g *gitea) pushFiles(repository, branch string, files map[string]string) error {
	dir, err := os.MkdirTemp(g.dir, "clone")
	if err != nil {
		return err
	}
	remote := g.urlWithLogin() + "/" + repository
	const clone = `git clone -q "$1" "$2"; cd "$2"; git checkout -q "$3" || git checkout -q -b "$3"`
	if err := g.runProgram("sh", "-ec", clone, "sh", remote, dir, branch); err != nil {
		return err
	}
	for name, text := range files {
		file := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(text), 0o644)); err != nil {
			return err
		}
	}
	const push = `cd "$1"; git add .; git -c user.name=A -c user.email=a@example.org commit -qm "$1"; git push -q origin HEAD`
	return g.runProgram("sh", "-ec", push, "sh", dir)
}

func (g *gitea) signIn() error {
	jar, err := cookiejar.New(nil)
	if err != nil {
		return err
	}
	g.browser = &http.Client{Jar: jar}
	return g.submitForm("/user/login", url.Values{"user_name": {giteaUser}, "password": {g.password}})
}

// submitForm posts a form to Gitea's web pages, as pressing a button would. It is needed because
// Gitea's API cannot cancel or rerun a workflow run.
func (g *gitea) submitForm(path string, form url.Values) error {
	home, err := g.browser.Get(g.url)
	if _, err := readAnswer(home, err); err != nil {
		return err
	}
	for _, cookie := range g.browser.Jar.Cookies(home.Request.URL) {
		if cookie.Name == "_csrf" {
			form.Set("_csrf", cookie.Value)
		}
	}
	_, err = readAnswer(g.browser.PostForm(g.url+path, form))
	return err
}

func readAnswer(resp *http.Response, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode >= 300 {
		err = fmt.Errorf("%s: %s: %.300s", resp.Request.URL.Path, resp.Status, strings.TrimSpace(string(body)))
	}
	return body, err
}

// waitFor calls check until it returns nil.
func waitFor(what string, check func() error) error {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	deadline := time.Now().Add(5 * time.Minute)
	for {
		err := check()
		if err == nil {
			return nil
		}
		if now := <-tick.C; now.After(deadline) {
			return fmt.Errorf("waiting for %s: %w", what, err)
		}
	}
}

// giteaJob is a job of a run, as Gitea's API lists it.
type giteaJob struct {
	ID               int
	Name, Conclusion string
}

// waitForJob waits until the repository's job with that name has ended.
func (g *gitea) waitForJob(repository, name string) (job giteaJob, err error) {
	err = waitFor("the job "+name+" to end", func() error {
		var list struct{ Jobs []giteaJob }
		err := g.callAPI("GET", "/repos/"+repository+"/actions/jobs?limit=1000", nil, &list)
		for _, job = range list.Jobs {
			if job.Name == name && job.Conclusion != "" {
				return nil
			}
		}
		return errors.Join(err, fmt.Errorf("the jobs are %v", list.Jobs))
	})
	return job, err
}

// urlWithLogin returns the server's address, with the user's password for git.
func (g *gitea) urlWithLogin() string {
	return strings.Replace(g.url, "//", "//"+g.user+":"+g.password+"@", 1)
}
