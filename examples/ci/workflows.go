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

const projectMakefile = `all:
	@mkdir bin; printf '#!/bin/sh\necho compiled app with $$1\n' >bin/app; chmod +x bin/app
lint:
	@echo lint passes
test:
	@echo tests $${DB:-default} in job $$WEIR_JOB_ID; test "$$DB" != broken
fail:
	@echo tests fail; exit 1
deploy:
	@test "$$(cat $(TOKEN_FILE))" = swordfish && echo deployed
`

// workflow is an example, perhaps edited, in a repository of its own.
type workflow struct {
	repository, file string
	edits            []string // pairs of old and new text
	isPrivate        bool
	first            result
	again            *result // of running it again
	cancelAfter      string  // a text in the log
}

// result is what to expect of a run.
type result struct {
	conclusions string // of its jobs, sorted
	says        []string
	neverSays   string
}

var workflows = []workflow{
	{
		repository: "plain", file: "github.yml",
		first: result{"success", []string{"tests default"}, "::warning"},
		again: &result{"success", []string{"tests default", "Nothing runs again"}, "the same build"},
	},
	{
		repository: "two-commands", file: "github.yml", edits: []string{"make test", "make lint && make fail"},
		first: result{"failure", []string{"lint passes", "tests fail"}, "::warning"},
		again: &result{"failure", []string{"tests fail"}, "Nothing runs again"},
	},
	{
		repository: "several-lines", file: "github.yml", edits: []string{"make test", "make 'lint'\n            make fail\n            make test"},
		first: result{"failure", []string{"lint passes", "tests fail"}, "tests default"},
	},
	{
		repository: "cancelled", file: "github.yml", edits: []string{"make test", "make lint && sleep 1000"},
		cancelAfter: "lint passes", first: result{"cancelled", nil, "::warning"},
	},
	{
		repository: "matrix", file: "github-matrix.yml", edits: []string{"postgres", "broken"},
		first: result{"failure success", []string{"tests sqlite", "tests broken"}, "::warning"},
		again: &result{"failure success", []string{"tests sqlite", "tests broken", "Nothing runs again"}, "the same build"},
	},
	{
		repository: "matrix-without-env", file: "github-matrix.yml", edits: []string{` --env "DB=$DB"`, ""},
		first: result{"success success", []string{"reach the job only with --env"}, "Nothing runs again"},
	},
	{repository: "private", file: "github-private.yml", isPrivate: true, first: result{"success", []string{"tests default"}, "::warning"}},
	{repository: "artifacts", file: "github-artifacts.yml", first: result{"success success", []string{"compiled app with --self-test"}, "::warning"}},
	{
		repository: "deploy", file: "github-deploy.yml",
		first: result{"success", []string{"deployed"}, "swordfish"},
		again: &result{"success", []string{"deployed"}, "already submitted"},
	},
}

// checkOnGitea runs the workflows. env has the variables that the examples take from a project's settings.
func checkOnGitea(dir string, env []string) error {
	env = slices.DeleteFunc(env, func(variable string) bool { return strings.HasPrefix(variable, "WEIR_POOL=") })
	env = append(env, "WEIR_POOL=gitea")
	isSetting := func(variable string) bool { return strings.HasPrefix(variable, "WEIR_") }
	g := &gitea{dir: filepath.Join(dir, "gitea"), env: slices.DeleteFunc(slices.Clone(env), isSetting)}
	g.env = append(g.env, "PATH=/usr/local/bin:/usr/bin:/bin") // the workflows install weir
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
	errs := []error{
		g.callAPI("PUT", "/user/actions/secrets/WEIR_CAPABILITY", map[string]string{"data": string(capability)}, nil),
		g.callAPI("PUT", "/user/actions/secrets/DEPLOY_TOKEN", map[string]string{"data": "swordfish"}, nil),
	}
	for _, variable := range env {
		if isSetting(variable) {
			name, value, _ := strings.Cut(variable, "=")
			errs = append(errs, g.callAPI("POST", "/user/actions/variables/"+name, map[string]string{"value": value}, nil))
		}
	}
	for _, w := range workflows {
		if err := w.checkRuns(g); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", w.repository, err))
			continue
		}
		fmt.Printf("ci: %s works on Gitea\n", w.repository)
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
		os.Chmod(dir, 0o755), // for the job's user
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
	if err := g.submitForm(runPage+"/rerun", url.Values{}); err != nil {
		return err
	}
	return w.checkResult(g, *w.again)
}

const pushProject = `git init -q -b main "$1"; cd "$1"; mkdir -p .github/workflows
printf %s "$2" >Makefile; printf %s "$3" >.github/workflows/build.yml
git add .; git -c user.name=Ada -c user.email=ada@example.org commit -qm first; git push -q "$4" main`

func (w workflow) pushRepository(g *gitea) error {
	text, err := os.ReadFile(w.file)
	if err != nil {
		return err
	}
	// The runner would fetch this action from the internet.
	edited, _, _ := strings.Cut(string(text), "      - uses: actions/upload-artifact")
	for pair := range slices.Chunk(w.edits, 2) {
		if !strings.Contains(edited, pair[0]) {
			return fmt.Errorf("%s does not have %q", w.file, pair[0])
		}
		edited = strings.Replace(edited, pair[0], pair[1], 1)
	}
	if err := g.callAPI("POST", "/user/repos", map[string]any{"name": w.repository, "private": w.isPrivate}, nil); err != nil {
		return err
	}
	remote := strings.Replace(g.url, "//", "//"+giteaUser+":"+g.password+"@", 1) + "/" + giteaUser + "/" + w.repository
	return g.runProgram("sh", "-ec", pushProject, "sh", w.repository, projectMakefile, edited, remote)
}

// readRun returns the conclusions of the run's jobs, which are empty while they last, and their logs.
func (w workflow) readRun(g *gitea) (conclusions []string, logs string, err error) {
	var list struct {
		Jobs []struct {
			ID         int
			Conclusion string
		}
	}
	path := "/repos/" + giteaUser + "/" + w.repository + "/actions/jobs"
	if err := g.callAPI("GET", path, nil, &list); err != nil {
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

// cancelRun cancels the run, and checks that its build ends.
func (w workflow) cancelRun(g *gitea, runPage string) error {
	var job string
	err := waitFor("the build to begin", func() error {
		_, logs, err := w.readRun(g)
		if !strings.Contains(logs, w.cancelAfter) {
			return errors.Join(err, fmt.Errorf("the log is\n%s", logs))
		}
		job = jobNumber.FindStringSubmatch(logs)[1]
		return nil
	})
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

func (w workflow) checkResult(g *gitea, want result) error {
	err := waitFor("the run to end", func() error {
		conclusions, logs, err := w.readRun(g)
		if len(conclusions) == 0 || slices.Contains(conclusions, "") {
			return errors.Join(err, fmt.Errorf("its jobs are %q, and the log is\n%s", conclusions, logs))
		}
		return nil
	})
	if err != nil {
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
