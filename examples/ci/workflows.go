//go:build linux

package main

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

const (
	actionPath      = ".github/actions/weir/action.yml"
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
	@test "$$(cat $(TOKEN_FILE))" = swordfish && echo deployed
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

// otherCommitInSubdirectory is a script that imitates actions/checkout with the inputs ref and
// path: it leaves a different commit checked out in src.
const otherCommitInSubdirectory = "mkdir src; mv .git .github Makefile src; " +
	"git -C src -c user.name=A -c user.email=a@example.org commit --allow-empty -m other"

var workflows = []workflow{
	{
		repository: "plain", file: "github.yml",
		first: result{"skipped success", []string{"tests default"}, warningInLog},
		again: &result{"skipped success", []string{"tests default", "Nothing runs again"}, "the same build"},
	},
	{
		repository: "two-commands", file: "github.yml", edits: []string{"make test", "make lint && make fail"},
		first: result{"failure skipped", []string{"lint passes", "tests fail"}, warningInLog},
		again: &result{"failure skipped", []string{"tests fail"}, "Nothing runs again"},
	},
	{
		repository: "several-steps", file: "github.yml", edits: []string{"make test", "make lint\n            - run: make fail\n            - run: make test"},
		first: result{"failure skipped", []string{"lint passes", "Step 2 (make fail) failed"}, "tests default"},
	},
	{
		repository: "cancelled", file: "github.yml", edits: []string{"make test", "make lint && sleep 1000"},
		cancelAfter: "lint passes", first: result{"cancelled cancelled", nil, warningInLog},
	},
	{
		repository: "matrix", file: "github-matrix.yml", edits: []string{"postgres", "broken"},
		first: result{"failure success", []string{"tests sqlite", "tests broken"}, warningInLog},
		again: &result{"failure success", []string{"tests sqlite", "tests broken", "Nothing runs again"}, "the same build"},
	},
	{
		repository: "forgotten-env", file: "github-matrix.yml", edits: []string{"env: DB", ""},
		first: result{"failure failure", []string{"Z   name the variable DB in"}, "tests default"},
	},
	{
		repository: "matrix-without-env", file: "github-matrix.yml", edits: []string{"env: DB", "runner-only: DB"},
		first: result{"success success", []string{"reach the job only with --env", `with the name "matrix / test (db: `}, "Nothing runs again"},
	},
	{repository: "private", file: "github-private.yml", isPrivate: true, first: result{"success", []string{"tests default"}, warningInLog}},
	{
		repository: "private-with-worker-login", file: "github-private.yml", isPrivate: true,
		edits: []string{"steps: |", "worker-login: true\n          steps: |"}, first: result{"failure", nil, "tests default"},
	},
	{
		repository: "input-run", file: "github-private.yml", edits: []string{"steps: |\n            - run:", "run:"},
		first: result{"success", []string{"tests default"}, "git credentials"},
	},
	{
		repository: "token-in-steps", file: "github-private.yml", edits: []string{"make test", "make test TOKEN=${{ github.token }}"},
		first: result{"failure", []string{"Z nothing was built: everyone could read"}, "tests default"},
	},
	{
		repository: "changed-on-runner", file: "github-private.yml", edits: []string{"checkout@v4", "checkout@v4\n      - run: echo >>Makefile"},
		first: result{"failure", []string{"an id for 'run: echo >>Makefile'"}, "tests default"},
	},
	{
		repository: "other-commit-in-subdirectory", file: "github-private.yml",
		edits: []string{"checkout@v4", "checkout@v4\n      - run: " + otherCommitInSubdirectory, "./.github", "./src/.github"},
		first: result{"failure", []string{"Z nothing was built: the runner has checked out"}, "tests default"},
	},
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
        fetch -q "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" "$GITHUB_SHA"; git checkout -q FETCH_HEAD
        git remote add origin "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY"
        [ "${{ inputs.submodules }}" != true ] || git submodule update --init`,
	"upload-artifact": "echo nothing is uploaded",
}

// checkOnGitea runs the example workflows on a local Gitea server. The WEIR_ variables in env
// supply the settings that users would write into the action.
func checkOnGitea(dir string, env []string) error {
	isSetting := func(variable string) bool { return strings.HasPrefix(variable, "WEIR_") }
	g := &gitea{dir: filepath.Join(dir, "gitea"), user: giteaUser, env: slices.DeleteFunc(slices.Clone(env), isSetting)}
	// This PATH omits the weir under test, because the workflows must install it themselves.
	g.env = append(g.env, "PATH=/usr/local/bin:/usr/bin:/bin")
	defer g.stopProcesses()
	if err := os.Mkdir(g.dir, 0o700); err != nil {
		return err
	}
	capability, err := startPoolWithKey(g, dir)
	if err != nil {
		return err
	}
	if err := g.startServerAndRunner(); err != nil {
		return err
	}
	g.capability = string(capability)
	if err := configureGitea(g); err != nil {
		return err
	}
	settings := []string{"'WEIR_POOL'", "gitea"}
	for _, variable := range env {
		name, value, _ := strings.Cut(variable, "=")
		if isSetting(variable) && name != "WEIR_POOL" {
			settings = append(settings, "'"+name+"'", "'"+value+"'")
		}
	}
	g.action, err = readEdited("action.yml", settings)
	if err != nil {
		return err
	}
	g.checkAction, err = readEdited("check.yml", nil)
	if err != nil {
		return err
	}
	var errs []error
	runCheck := func(name string, check func(*gitea) error) {
		if !strings.Contains(name, *onlyChecks) {
			return
		}
		if err := check(g); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", name, err))
			return
		}
		fmt.Printf("ci: %s works on Gitea\n", name)
	}
	runCheck("restarted-runner", checkRestartedRunner)
	runCheck("moved-workflows", checkMovedWorkflows)
	for _, w := range workflows {
		runCheck(w.repository, w.checkRuns)
	}
	runCheck("submodules", checkSubmodules)
	runCheck("hidden-repository", checkHiddenRepository)
	runCheck("own-pull-request", checkOwnPullRequest)
	runCheck("reopened-pull-request", checkReopenedPullRequest)
	runCheck("fork-without-workflow", checkForkWithoutWorkflow)
	runCheck("fork-with-label", checkForkWithLabel)
	runCheck("push-during-deployment", checkPushDuringDeployment)
	runCheck("restart-during-deployment", checkRestartDuringDeployment)
	runCheck("full-pool", checkFullPool)
	return errors.Join(errs...)
}

// configureGitea adds the secrets, variables and actions that the workflows use.
func configureGitea(g *gitea) error {
	var token struct{ SHA1 string }
	errs := []error{
		g.callAPI("POST", "/users/"+giteaUser+"/tokens", map[string]any{"name": "status", "scopes": []string{"write:repository"}}, &token),
		g.callAPI("POST", "/user/actions/variables/WEIR_FORK_POOL", map[string]string{"value": os.Getenv("WEIR_POOL")}, nil),
		g.callAPI("POST", "/orgs", map[string]string{"username": "actions"}, nil),
	}
	for name, value := range map[string]string{"WEIR_CAPABILITY": g.capability, "WEIR_STATUS_TOKEN": token.SHA1, "DEPLOY_TOKEN": "swordfish"} {
		errs = append(errs, g.callAPI("PUT", "/user/actions/secrets/"+name, map[string]string{"data": value}, nil))
	}
	for name, script := range standInActions {
		action := "inputs: {submodules: {}}\nruns:\n  using: composite\n  steps:\n    - shell: bash\n      run: |\n        " + script
		errs = append(errs,
			g.callAPI("POST", "/orgs/actions/repos", map[string]string{"name": name, "default_branch": "v4"}, nil),
			g.pushFiles("actions/"+name, "v4", map[string]string{"action.yml": action}))
	}
	return errors.Join(errs...)
}

// startPoolWithKey starts the pool "gitea", which can take secrets, and returns a client's capability.
func startPoolWithKey(g *gitea, dir string) (capability []byte, err error) {
	weir, err := exec.LookPath("weir")
	if err != nil {
		return nil, err
	}
	admin := "--connect=" + os.Getenv("WEIR_ADMIN")
	worker := []string{"worker", "--connect", "worker.cap", "--name", "gitea", "--slots", "2", "--allow-command",
		"--state-dir", filepath.Join(dir, "worker"), "--metrics-listen", "", "--log-level", "error"}
	if os.Geteuid() == 0 {
		worker = append(worker, "--job-user", "nobody")
	}
	err = errors.Join(
		os.Chmod(dir, 0o755), // Let the job's user enter the directory.
		g.runProgram(weir, "pool", "create", "gitea", "--worker-cap", "worker.cap", admin),
		g.runProgram(weir, "client", "add", "gitea", "--file", "client.cap", admin),
		g.startProcess(weir, worker...),
	)
	if err != nil {
		return nil, err
	}
	return os.ReadFile(filepath.Join(g.dir, "client.cap"))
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
	text, err := os.ReadFile(file)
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
		if !isCancelled(job) {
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
