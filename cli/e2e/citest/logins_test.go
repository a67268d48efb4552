//go:build linux

package citest

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/internal/testenv/issuertest"
	"github.com/weirbuild/weir/proto/capability"
)

// loginWorld has the manual's two rules, with the keys of its own issuer from a file.
type loginWorld struct {
	*world
	issuer         *issuertest.Issuer
	line, audience string
	tokenURL       string // a runner's address for tokens; the request's own token is the branch
}

func newLoginWorld(t *testing.T) *loginWorld {
	w := &loginWorld{world: newWorld(t), issuer: issuertest.New("https://issuer.test")}
	writeFile(t, w.Path("keys.json"), string(w.issuer.Keys()))
	w.RunAsAdmin("client", "add", "app", "--no-cap")
	w.RunAsAdmin("client", "add", "app-main", "--no-cap")
	w.RunAsAdmin("client", "set-cache-reader", "app", "app-main")
	rule := "cap create submit --issuer https://issuer.test --owner 4711 --repository 815 --pool linux "
	w.RunAsAdmin(strings.Fields(rule + "--client app --issuer-keys keys.json")...)
	w.RunAsAdmin(strings.Fields(rule + "--client app-main --branch main")...)
	w.line = strings.TrimSpace(w.RunAsAdmin("cap", "public"))
	line, err := capability.Parse(w.line)
	w.Must(err)
	w.audience = line.Param(capability.ParamAudience)

	server := httptest.NewServer(http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		run := issuertest.GitHub(strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "))
		json.NewEncoder(out).Encode(map[string]string{"value": w.issuer.Sign(r.FormValue("audience"), run)})
	}))
	t.Cleanup(server.Close)
	w.tokenURL = server.URL + "/?api-version=2"
	return w
}

var exampleLine = regexp.MustCompile(`weir://login@[^'\s]+`)

// parseExample reads a workflow, with the public line and the audience filled in.
func (w *loginWorld) parseExample(name string, into any) {
	text := exampleLine.ReplaceAllLiteralString(readExample(w.TB, name), w.line)
	w.Must(yaml.Unmarshal([]byte(strings.ReplaceAll(text, "weir:ID", w.audience)), into))
}

func (w *loginWorld) listGitHubSteps(r *runner) []step {
	var file struct{ Permissions, Env map[string]string }
	w.parseExample("github-login.yml", &file)
	r.setVariables("WEIR_CAPABILITY=" + file.Env["WEIR_CAPABILITY"])
	if file.Permissions["id-token"] == "write" {
		r.setVariables("ACTIONS_ID_TOKEN_REQUEST_URL="+w.tokenURL, "ACTIONS_ID_TOKEN_REQUEST_TOKEN="+r.branch)
	}
	return r.listExampleSteps("github-login.yml", "build")
}

func (w *loginWorld) listGitLabSteps(r *runner) []step {
	var file struct {
		Build struct {
			Script []string
			Tokens map[string]struct{ Aud string } `yaml:"id_tokens"`
		}
	}
	w.parseExample("gitlab-login.yml", &file)
	for name, token := range file.Build.Tokens {
		r.setVariables(name + "=" + w.issuer.Sign(token.Aud, issuertest.GitLab(r.branch)))
	}
	r.setVariables("GITLAB_CI=true", "CI_PROJECT_DIR="+r.checkout, "CI_JOB_NAME=build", "CI_DEFAULT_BRANCH=main",
		"CI_COMMIT_BRANCH="+r.branch, "CI_COMMIT_SHA="+r.commit)
	return []step{{shell: "sh", script: strings.Join(file.Build.Script, "\n")}}
}

// runWith runs weir with the public line, and with these variables in place of a CI system's.
func (w *loginWorld) runWith(variables []string, args ...string) weirtest.Result {
	cmd := w.WeirCommand("", args...)
	cmd.Env = append([]string{"WEIR_CAPABILITY=" + w.line, "HOME=" + w.Path("home"), "PATH=" + w.Dir + ":/usr/bin:/bin"}, variables...)
	return weirtest.Run(w.TB, cmd)
}

func (w *loginWorld) require(r weirtest.Result, code int, text string) {
	w.Helper()
	if all := r.Out + r.Err; r.Code != code || !strings.Contains(all, text) || strings.Contains(all, "eyJhbGci") {
		w.Errorf("exit code %d, want %d and %q in\n%s", r.Code, code, text, all)
	}
}

func (w *loginWorld) tryAsAdmin(args ...string) weirtest.Result {
	return weirtest.Run(w.TB, w.WeirCommand(w.AdminFile, args...))
}

func TestLogins(t *testing.T) {
	t.Parallel()
	w := newLoginWorld(t)
	w.checkExamples()
	w.checkOtherSources()
	w.checkAdminsCommands()
	w.checkExpiry()
	w.checkPeople()
}

// checkExamples also checks that a branch starts from main's cache and cannot change it, and that no job gets a token.
func (w *loginWorld) checkExamples() {
	w.commitTest(`env; echo "cached: $(cat ~/.cache/runs)."; printf x >>~/.cache/runs`)
	w.runGit("branch", "topic")
	for _, run := range []struct {
		listSteps      func(*runner) []step
		branch, cached string
		login          string
	}{
		{w.listGitHubSteps, "main", "", "client app-main (capability cap-5): acme/app refs/heads/main push run 7"},
		{w.listGitHubSteps, "topic", "x", "client app (capability cap-4)"},
		{w.listGitHubSteps, "main", "x", "client app-main"},
		{w.listGitLabSteps, "main", "", "client app-main (capability cap-5): acme/app branch main push job 7"},
	} {
		w.runGit("checkout", "-q", run.branch)
		w.commit(nil)
		r := w.newRunner()
		steps := run.listSteps(r)
		if run.branch != "main" { // the branch's workflow asks to write the caches
			last := &steps[len(steps)-1]
			last.script = strings.Replace(last.script, "weir run", "weir run --cache-branch topic", 1)
		}
		log := r.check(steps, 0, "weir: logged in as "+run.login, "cached: "+run.cached+".")
		shown := w.RunAsAdmin("job", "show", jobNumber.FindStringSubmatch(log)[1])
		if strings.Contains(log+shown, "eyJhbGci") || !regexp.MustCompile(`submitted by +acme/app`).MatchString(shown) {
			w.Errorf("a token is shown, or the submitter is not:\n%s\n%s", log, shown)
		}
	}
}

func (w *loginWorld) checkOtherSources() {
	writeFile(w.TB, w.Path("token"), w.issuer.Sign(w.audience, issuertest.Buildkite("main"))+"\n")
	w.require(w.runWith([]string{"WEIR_ID_TOKEN=" + w.Path("token")}, "pool", "list"), 0, "client app-main")

	want := "oidc request-token --audience " + w.audience + " --claim organization_id,pipeline_id"
	writeFile(w.TB, w.Path("agent"), "#!/bin/sh\n[ \"$*\" = '"+want+"' ] && cat "+w.Path("token")+"\n")
	w.Must(weirtest.CopyProgram(w.Path("agent"), w.Path("buildkite-agent")))
	w.require(w.runWith([]string{"BUILDKITE=true"}, "pool", "list"), 0, "app main webhook build 7")

	other := w.issuer.Sign(w.audience, issuertest.GitHub("main").With("repository_id", "9"))
	w.require(w.runWith([]string{"WEIR_ID_TOKEN=" + other}, "pool", "list"), 4, `The closest rule is cap-5, but repository_id="9"`)
	w.require(w.runWith([]string{"GITHUB_ACTIONS=true"}, "pool", "list"), 2, "id-token: write")
	forCloud := strings.Replace(w.line, "aud=weir", "aud=cloud", 1)
	w.require(w.runWith(nil, "pool", "list", "--connect", forCloud), 2, `does not begin with "weir:"`)
}

func (w *loginWorld) checkAdminsCommands() {
	rule := strings.Fields("cap create submit --client app --pool linux --owner 4711 --repository 815")
	w.require(w.tryAsAdmin(rule...), 2, "--owner needs --issuer")
	rule = append(rule, "--issuer", w.issuer.URL)
	w.require(w.tryAsAdmin(append(rule, "--branch", "")...), 2, "--branch is empty")
	w.require(w.tryAsAdmin(append(rule, "--repository", "9")...), 2, "--repository takes one value")
	w.require(w.tryAsAdmin("cap", "list"), 0,
		"cap-5 trusts --issuer https://issuer.test --owner 4711 --repository 815 --branch main\nthe keys of https://issuer.test are from a file")

	w.issuer.Rotate()
	token := []string{"WEIR_ID_TOKEN=" + w.issuer.Sign(w.audience, issuertest.GitHub("main"))}
	w.require(w.runWith(token, "pool", "list"), 4, "weir cap set-keys https://issuer.test FILE")
	writeFile(w.TB, w.Path("keys.json"), string(w.issuer.Keys()))
	w.RunAsAdmin("cap", "set-keys", w.issuer.URL, "keys.json")
	w.require(w.runWith(token, "pool", "list"), 0, "logged in")

	writeFile(w.TB, w.Path("line"), w.line) // readable for all
	w.RunAsAdmin("cap", "derive", "line", "--balancer", "127.0.0.1:1", "--file", "moved")
	w.RunAsAdmin("cap", "refresh", "moved", "--no-balancer")
	if got := strings.TrimSpace(readFile(w.TB, w.Path("moved"))); got != w.line || !strings.Contains(got, "seal=linux") {
		w.Errorf("the refreshed line is %s, want %s with the pool's key", got, w.line)
	}
}

func (w *loginWorld) checkExpiry() {
	w.require(w.tryAsAdmin("cap", "create", "worker", "--pool", pool, "--expires", "1d"), 4, "only submit, read and operator")
	w.require(w.tryAsAdmin("cap", "create", "read", "--expires", "0"), 2, "or never")
	w.RunAsAdmin("cap", "create", "submit", "--client", "app", "--expires", "90d", "--file", "short.cap")
	asHolder := func(args ...string) weirtest.Result { return weirtest.Run(w.TB, w.WeirCommand("short.cap", args...)) }
	job := strings.TrimSpace(asHolder("submit", "--pool", pool, "--detach", "--", "sleep", "1").Out)
	if list := w.RunAsAdmin("cap", "list"); !regexp.MustCompile(`cap-6 .* valid +\d{4}-\d\d-\d\d +\S+ ago`).MatchString(list) {
		w.Errorf("the list lacks the date or the use:\n%s", list)
	}

	w.RunAsAdmin("cap", "expire", "cap-6", "1ms")
	w.RunAsAdmin("cap", "expire", "cap-5", "1ms")
	w.WaitUntil("the job to succeed", func() bool { return strings.Contains(w.RunAsAdmin("job", "show", job), "succeeded") })
	w.RunAsAdmin("client", "add", "later", "--no-cap") // the state's time advances with commands
	w.require(asHolder("pool", "list"), 4, "weir cap expire cap-6")
	main := []string{"WEIR_ID_TOKEN=" + w.issuer.Sign(w.audience, issuertest.GitHub("main"))}
	w.require(w.runWith(main, "pool", "list"), 4, "capability cap-5 expired at") // the wider rule does not take over
	w.require(w.tryAsAdmin("cap", "list"), 0, " expired ")
	w.RunAsAdmin("cap", "expire", "cap-6", "never")
	w.require(asHolder("pool", "list"), 0, pool)
}

func TestReleasedLeaderLeavesNoCapabilityForNewFlags(t *testing.T) {
	testenv.Slow(t, "runs a released node")
	t.Parallel()
	f := weirtest.Start(t, local.Config{Nodes: 1, Binary: weirtest.ReleasedProgram(t)})
	f.RunAsAdmin("pool", "create", pool, "--no-cap")
	f.RunAsAdmin("client", "add", "ci", "--no-cap")
	for _, flags := range []string{"--issuer https://issuer.test --owner 4711", "--expires 90d", "--expires 90d --file new.cap"} {
		cmd := f.WeirCommand(f.AdminFile, strings.Fields("cap create submit --client ci --pool linux "+flags)...)
		cmd.Path = weirtest.Program(t)
		r := weirtest.Run(t, cmd)
		left, _ := filepath.Glob(f.Path("new.cap*"))
		if r.Code != 4 || r.Out != "" || !strings.Contains(r.Err, "too old") || len(left) > 0 {
			t.Errorf("%s gives %+v, and leaves %q", flags, r, left)
		}
	}
	if list := f.RunAsAdmin("cap", "list"); strings.Contains(list, "submit") {
		t.Errorf("a capability is left:\n%s", list)
	}
}
