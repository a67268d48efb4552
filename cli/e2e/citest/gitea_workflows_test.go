//go:build linux

package citest

import (
	"errors"
	"flag"
	"fmt"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/testenv"
)

var (
	giteaProgram  = flag.String("gitea", "", "run the workflows for GitHub on this Gitea `program`")
	runnerProgram = flag.String("runner", "", "the `program` of Gitea's runner")
)

const (
	actionPath      = ".github/actions/setup-weir/action.yml"
	checkActionPath = ".github/actions/weir-check/action.yml"
)

const projectMakefile = `all:
	@mkdir bin; printf '#!/bin/sh\necho compiled app with $$1\n' >bin/app; chmod +x bin/app
lint:
	@echo lint passes
test:
	@echo tests $${DB:-default} in job $$WEIR_JOB_ID; test "$$DB" != broken && test ! -e broken
fail:
	@echo tests fail; exit 1
deploy:
	@test "$$(cat $$WEIR_SECRETS/DEPLOY_TOKEN)" = swordfish && echo deployed
`

// workflow is a test case: an example workflow file, optionally edited, that runs in its own
// repository.
type workflow struct {
	repository, file string
	edits            []string // pairs of old and new text
	isPrivate        bool
	first            result
	again            *result // expected result of a rerun; if nil, there is no rerun
	rerunPath        string  // URL path of the job to rerun, below the run's page; if empty, all jobs
	cancelAfter      string  // if set, the run is cancelled when its log has this text
}

// result is what to expect of a run.
type result struct {
	conclusions string // the conclusions of the run's jobs, sorted and separated by spaces
	says        []string
	neverSays   string
}

// warningInLog matches a warning directly after the timestamp of a log line, which ends in Z.
// "::warning" alone would also match the action's script, which the runner prints.
const warningInLog = "Z ::warning"

var workflows = []workflow{
	{
		repository: "plain", file: "github.yml",
		first: result{"skipped success", []string{"tests default"}, warningInLog},
		again: &result{"skipped success", []string{"tests default"}, "Nothing runs again"},
	},
	{
		repository: "failing", file: "github.yml", edits: []string{"make test", "make lint fail"},
		first: result{"failure skipped", []string{"lint passes", "tests fail"}, warningInLog},
	},
	{
		repository: "cancelled", file: "github.yml", edits: []string{"make test", "sh -c 'make lint && sleep 1000'"},
		cancelAfter: "lint passes", first: result{"cancelled cancelled", nil, warningInLog},
	},
	{
		repository: "matrix", file: "github-matrix.yml", edits: []string{"postgres", "broken"},
		first: result{"failure success", []string{"tests sqlite", "tests broken"}, warningInLog},
	},
	{repository: "private", file: "github.yml", isPrivate: true, first: result{"skipped success", []string{"tests default"}, warningInLog}},
	{repository: "artifacts", file: "github-artifacts.yml", first: result{"success success", []string{"compiled app with --self-test"}, warningInLog}},
	{
		repository: "deploy", file: "github-deploy.yml",
		first: result{"success success success", []string{"tests default", "deployed"}, "swordfish"},
		again: &result{"success success success", []string{"deployed"}, "already submitted"}, rerunPath: "/jobs/1",
	},
	{
		repository: "deploy-after-failure", file: "github-deploy.yml", edits: []string{"make test", "make fail"},
		first: result{"failure skipped skipped", []string{"tests fail"}, "deployed"},
		again: &result{"failure skipped skipped", []string{"tests fail"}, "deployed"}, rerunPath: "/jobs/1",
	},
}

// standInActions replace the actions that the runner would fetch from the internet.
var standInActions = map[string]string{
	"checkout": `git init -q; git -c http.extraHeader="Authorization: token ${{ github.token }}" \
        fetch -q --depth 1 "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" "${{ inputs.ref || github.sha }}"; git checkout -q FETCH_HEAD
        git remote add origin "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY"`,
}

// TestOnGitea runs the example workflows on a local Gitea server.
func TestOnGitea(t *testing.T) {
	if *giteaProgram == "" {
		t.Skip("needs Gitea and its runner: make test-gitea")
	}
	w := newWorldWithoutWorker(t, local.Config{Nodes: 1})
	w.StartHostWorker(nil, "w1", w.Path("worker.cap"), "--pool", pool, "--slots", "2")
	w.WaitForWorker(pool, "w1")
	g := &gitea{
		world: w, dir: w.Path("gitea"), user: giteaUser, capability: readFile(t, w.Path("ci.cap")),
		// This PATH omits the weir under test, because the workflows must install it themselves.
		env:         []string{"HOME=" + w.Path("gitea"), "PATH=/usr/local/bin:/usr/bin:/bin"},
		action:      readExample(t, "action.yml"),
		checkAction: readExample(t, "check.yml"),
	}
	for _, variable := range w.settings {
		name, value, _ := strings.Cut(variable, "=")
		g.action = strings.Replace(g.action, "'"+name+"'", "'"+value+"'", 1)
	}
	defer g.stopProcesses()
	w.Must(os.Mkdir(g.dir, 0o700))
	w.Must(g.startServerAndRunner())
	w.Must(configureGitea(g))
	runCheck := func(name string, check func(*gitea) error) {
		t.Run(name, func(t *testing.T) { testenv.Must(t, check(g)) })
	}
	runCheck("restarted-runner", checkRestartedRunner)
	for _, w := range workflows {
		runCheck(w.repository, w.checkRuns)
	}
	runCheck("own-pull-request", checkOwnPullRequest)
	runCheck("reopened-pull-request", checkReopenedPullRequest)
	runCheck("fork-without-workflow", checkForkWithoutWorkflow)
	runCheck("fork-with-label", checkForkWithLabel)
	runCheck("push-during-deployment", checkPushDuringDeployment)
	runCheck("restart-during-deployment", checkRestartDuringDeployment)
	runCheck("full-pool", checkFullPool)
}

// configureGitea adds the secrets, variables and actions that the workflows use.
func configureGitea(g *gitea) error {
	var token struct{ SHA1 string }
	errs := []error{
		g.callAPI("POST", "/users/"+giteaUser+"/tokens", map[string]any{"name": "status", "scopes": []string{"write:repository"}}, &token),
		g.callAPI("POST", "/user/actions/variables/WEIR_FORK_POOL", map[string]string{"value": pool}, nil),
		g.callAPI("POST", "/orgs", map[string]string{"username": "actions"}, nil),
	}
	for name, value := range map[string]string{"WEIR_CAPABILITY": g.capability, "WEIR_STATUS_TOKEN": token.SHA1, "DEPLOY_TOKEN": "swordfish"} {
		errs = append(errs, g.callAPI("PUT", "/user/actions/secrets/"+name, map[string]string{"data": value}, nil))
	}
	for name, script := range standInActions {
		action := "inputs: {ref: {}}\nruns:\n  using: composite\n  steps:\n    - shell: bash\n      run: |\n        " + script
		errs = append(errs,
			g.callAPI("POST", "/orgs/actions/repos", map[string]string{"name": name, "default_branch": "v7"}, nil),
			g.pushFiles("actions/"+name, "v7", map[string]string{"action.yml": action}))
	}
	return errors.Join(errs...)
}

func (w workflow) checkRuns(g *gitea) error {
	if err := w.pushRepository(g); err != nil {
		return err
	}
	runPage := "/" + giteaUser + "/" + w.repository + "/actions/runs/1"
	if w.cancelAfter != "" {
		if err := w.cancelRun(g, runPage); err != nil {
			return err
		}
	}
	if err := w.checkResult(g, w.first); err != nil || w.again == nil {
		return err
	}
	if err := g.submitForm(runPage+w.rerunPath+"/rerun", url.Values{}); err != nil {
		return err
	}
	return w.checkResult(g, *w.again)
}

// readEdited reads a file, and replaces pairs of old and new text in it.
func readEdited(file string, edits []string) (string, error) {
	text, err := os.ReadFile(examplesDir + file)
	if err != nil {
		return "", err
	}
	edited := string(text)
	for pair := range slices.Chunk(edits, 2) {
		if !strings.Contains(edited, pair[0]) {
			return "", fmt.Errorf("%s does not have %q", file, pair[0])
		}
		edited = strings.Replace(edited, pair[0], pair[1], 1)
	}
	return edited, nil
}

func (w workflow) pushRepository(g *gitea) error {
	text, err := readEdited(w.file, w.edits)
	if err != nil {
		return err
	}
	return w.pushWorkflow(g, text)
}

// pushWorkflow makes the repository, with the project, the actions and a workflow.
func (w workflow) pushWorkflow(g *gitea, text string) error {
	if err := g.callAPI("POST", "/user/repos", map[string]any{"name": w.repository, "private": w.isPrivate}, nil); err != nil {
		return err
	}
	files := map[string]string{
		"Makefile": projectMakefile, ".github/workflows/build.yml": text, actionPath: g.action, checkActionPath: g.checkAction,
		".weir.yaml": "pool: " + pool + "\ncache: [~/.cache]",
	}
	return g.pushFiles(giteaUser+"/"+w.repository, "main", files)
}

// readRun returns the conclusions of the run's jobs and their logs. The conclusion of an unfinished
// job is empty.
func (w workflow) readRun(g *gitea) (conclusions []string, logs string, err error) {
	var list struct {
		Jobs []struct {
			ID         int
			Conclusion string
		}
	}
	path := "/repos/" + giteaUser + "/" + w.repository + "/actions/jobs"
	if err := g.callAPI("GET", path+"?limit=50", nil, &list); err != nil {
		return nil, "", err
	}
	for _, job := range list.Jobs {
		var log string
		if err := g.callAPI("GET", fmt.Sprintf("%s/%d/logs", path, job.ID), nil, &log); err != nil {
			log = err.Error()
		}
		conclusions, logs = append(conclusions, job.Conclusion), logs+log
	}
	slices.Sort(conclusions)
	return conclusions, logs, nil
}

// waitForLog waits until the run's log contains text, and returns the id of the weir job that the
// log names.
func (w workflow) waitForLog(g *gitea, text string) (job string, err error) {
	err = waitFor("the log to say "+text, func() error {
		_, logs, err := w.readRun(g)
		if !strings.Contains(logs, text) {
			return errors.Join(err, fmt.Errorf("the log is\n%s", logs))
		}
		job = jobNumber.FindStringSubmatch(logs)[1]
		return nil
	})
	return job, err
}

// cancelRun cancels the run, and checks that its build ends.
func (w workflow) cancelRun(g *gitea, runPage string) error {
	job, err := w.waitForLog(g, w.cancelAfter)
	if err != nil {
		return err
	}
	if err := g.submitForm(runPage+"/cancel", url.Values{}); err != nil {
		return err
	}
	return waitFor("the build to end", func() error {
		if !cancelledState.MatchString(g.world.RunAsAdmin("job", "show", job)) {
			return fmt.Errorf("job %s is not cancelled", job)
		}
		return nil
	})
}

// waitForJobs waits until the repository has at least count jobs, and all of them have ended.
func (w workflow) waitForJobs(g *gitea, count int) error {
	return waitFor("the runs to end", func() error {
		conclusions, logs, err := w.readRun(g)
		if len(conclusions) < count || slices.Contains(conclusions, "") {
			return errors.Join(err, fmt.Errorf("its jobs are %q, and the log is\n%s", conclusions, logs))
		}
		return nil
	})
}

func (w workflow) checkResult(g *gitea, want result) error {
	if err := w.waitForJobs(g, len(strings.Fields(want.conclusions))); err != nil {
		return err
	}
	conclusions, logs, err := w.readRun(g)
	if err != nil {
		return err
	}
	isMissing := func(text string) bool { return !strings.Contains(logs, text) }
	if strings.Join(conclusions, " ") != want.conclusions || slices.ContainsFunc(want.says, isMissing) || !isMissing(want.neverSays) {
		return fmt.Errorf("the jobs ended with %q, want %q, in\n%s", conclusions, want, logs)
	}
	return nil
}
