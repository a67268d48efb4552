//go:build linux

package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
)

// actionScripts returns the scripts of an action's steps.
func actionScripts(file string) (scripts []string, err error) {
	var action struct {
		Runs struct{ Steps []struct{ Run string } }
	}
	err = read(file, &action)
	for _, step := range action.Runs.Steps {
		scripts = append(scripts, step.Run)
	}
	return scripts, err
}

// installOnGitHub runs the action's first step, and returns the step that builds, with the flags that a workflow
// gives it. The build is the input run, unless STEP_STEPS is set.
func installOnGitHub(s step, r *repository, file string) (step, error) {
	scripts, err := actionScripts("action.yml")
	if err != nil {
		return s, err
	}
	var workflow struct {
		Jobs map[string]struct {
			Steps []struct{ With map[string]string }
		}
	}
	capability, err := os.ReadFile(os.Getenv("WEIR_CAPABILITY"))
	if err := errors.Join(err, read(file, &workflow)); err != nil {
		return s, err
	}
	inputs := workflow.Jobs["build"].Steps[1].With
	temp := filepath.Dir(s.dir)
	s = s.with("GITHUB_ACTIONS=true", "RUNNER_TEMP="+filepath.Join(s.dir, "temp"), "GITHUB_PATH="+temp+"/path", "GITHUB_SERVER_URL="+r.server.URL,
		"GITHUB_REPOSITORY=team/app", "GITHUB_RUN_ID=1658821493", "GITHUB_JOB=build", "GITHUB_EVENT_NAME=push", "GITHUB_SHA="+r.base,
		"WEIR_CAPABILITY="+string(capability), "STEP_FLAGS="+inputs["flags"], "STEP_SECRETS=", "STEP_DEPLOY=", "STEP_MATRIX=null",
		"GITHUB_WORKFLOW=ci", "STEP_STEPS=", "STEP_SHELL=", "STEP_PRIVATE=", "STEP_WORKER_LOGIN=", "STEP_TOKEN=the-runs-token",
		"STEP_RUNNER_ONLY=unread-workflow")
	s.name, s.shell, s.downloads = file, "bash", filepath.Join("temp", "artifacts")
	s.script = `mkdir -p "$RUNNER_TEMP"; VERSION=$WEIR_VERSION URL=$WEIR_URL SHA256=$WEIR_SHA256` + "\n" + scripts[0]
	err = errors.Join(s.with("WEIR_SHA256="+strings.Repeat("0", 64)).check(try{code: 1}), s.check(try{words: []string{"OK"}}))
	s.script = `PATH=$(tail -n 1 "$GITHUB_PATH"):$PATH STEP_POOL=$WEIR_POOL; unset WEIR_POOL` +
		"\nSTEP_RUN=$(cat <<'END'\nmake test\nEND\n)\n" +
		`[ -z "$STEP_STEPS" ] || { STEP_RUN=; bash -eo pipefail -c "$STEP_WRITE_SCRIPT"; }` + "\n" + scripts[2]
	s = s.with("STEP_WRITE_SCRIPT=" + scripts[1])
	return s, err
}

func github(s step, r *repository) error {
	s, err := installOnGitHub(s, r, "github.yml")
	if err != nil {
		return err
	}
	withoutGit := s // actions/checkout downloads an archive if the runner has no git
	withoutGit.dir = filepath.Dir(s.dir)
	otherCheckout := s.with("GITHUB_SHA=" + r.head)
	return errors.Join(
		withoutGit.with("GITHUB_SHA="+r.serverMerge).check(try{build: bothSides, words: []string{"::group::weir job", "::stop-commands::"}}),
		otherCheckout.check(try{build: "true", code: 1, words: []string{"nothing was built: the runner has checked out " + r.base}}),
		otherCheckout.with(`STEP_FLAGS=--commit "$(git rev-parse HEAD)"`).check(try{build: "ls base"}),
		s.with("GITEA_ACTIONS=true", "GITHUB_EVENT_NAME=pull_request", "STEP_HEAD="+r.head).check(try{build: "ls head"}),
		s.check(try{build: "(false && echo second)\necho next step", code: 1}),
		s.check(try{build: "false && echo second\necho next step", words: []string{"::warning::The build goes on if a command before && fails"}}),
		s.check(try{build: "", code: 1, words: []string{"nothing was built"}}),
		s.with("WEIR_CAPABILITY=").check(try{build: "true", code: 1, words: []string{"nothing was built"}}),
		s.with("STEP_SECRETS=TOKEN", "TOKEN=").check(try{build: "true", code: 1, words: []string{"the secret TOKEN is empty"}}),
		s.with("STEP_FLAGS=--name stray echo").check(try{build: "false", code: 2}),
		s.with("STEP_FLAGS=--env 'A=a b' # a comment\n--env B=c # another").check(try{build: `echo "$A $B"`, words: []string{"\na b c\n"}}),
		checkStepsOnWorker(s),
		checkDefaults(s),
		s.checkPriorities("GITHUB_EVENT_NAME=schedule"),
		s.checkReports(),
		s.checkCommands(),
		s.checkRetries(func(n int) []string { return []string{fmt.Sprint("GITHUB_RUN_ATTEMPT=", n+1)} }, "\n::error title=weir job "),
	)
}

func githubFork(s step, r *repository) error {
	s, err := installOnGitHub(s, r, "github-forks.yml")
	if err != nil {
		return err
	}
	s = s.with("GITHUB_EVENT_NAME=pull_request_target", "STEP_BASE="+r.base, "STEP_HEAD="+r.head)
	return errors.Join(
		s.with("FORK_POOL=").check(try{build: bothSides, code: 1, words: []string{"set the variable WEIR_FORK_POOL"}}),
		s.with("STEP_FLAGS=").check(try{build: bothSides, code: 1, words: []string{"with a pool for forks"}}),
		s.with("FORK_POOL="+os.Getenv("WEIR_POOL")).check(try{build: bothSides}),
	)
}

func gitlab(s step, r *repository) error {
	var f struct{ Build struct{ Script []string } }
	// Runners write the file with this mode.
	if err := errors.Join(read("gitlab.yml", &f), os.Chmod(os.Getenv("WEIR_CAPABILITY"), 0o666)); err != nil {
		return err
	}
	s = s.with("GITLAB_CI=true", "CI_PROJECT_URL="+r.server.URL+"/team/app", "CI_PROJECT_PATH=team/app", "CI_PIPELINE_ID=7", "CI_JOB_NAME=build: [linux, 2]",
		"CI_PIPELINE_SOURCE=push", "CI_COMMIT_SHA="+r.base, "WEIR_CAPABILITY="+os.Getenv("WEIR_CAPABILITY"))
	s.name, s.shell, s.script = "gitlab.yml", "sh", strings.Join(f.Build.Script, "\n")
	return errors.Join(
		s.checkStaleReports(),
		s.checkReports(),
		s.checkEdits(),
		s.checkPriorities("CI_PIPELINE_SOURCE=schedule"),
		s.checkRetries(func(n int) []string { return []string{fmt.Sprint("CI_JOB_ID=", 100+n)} }, "section_start:"),
	)
}

func buildkite(s step, r *repository) error {
	var f struct{ Steps []struct{ Command string } }
	if err := read("buildkite.yml", &f); err != nil {
		return err
	}
	notes := filepath.Join(s.dir, "notes")
	s = s.with("BUILDKITE=true", "BUILDKITE_STEP_ID=080b7d73-986d-4a39-a510-b34f9faf4710", "BUILDKITE_REPO="+r.url, "BUILDKITE_COMMIT="+r.base,
		"BUILDKITE_PIPELINE_SLUG=app", "BUILDKITE_SOURCE=webhook", "TEST_CAPABILITY="+os.Getenv("WEIR_CAPABILITY"), "TEST_NOTES="+notes)
	s.name, s.shell, s.script = "buildkite.yml", "bash", strings.ReplaceAll(f.Steps[0].Command, "$$", "$")
	retried := func(n int) []string {
		return []string{fmt.Sprint("BUILDKITE_JOB_ID=job-", n), fmt.Sprint("BUILDKITE_RETRY_COUNT=", n)}
	}
	if err := s.checkRetries(retried, "--- weir job", "+++ weir job"); err != nil {
		return err
	}
	if text, err := os.ReadFile(notes); err != nil || !strings.Contains(string(text), "failed (exit code 3)") {
		return fmt.Errorf("buildkite: the annotation is %q, %v", text, err)
	}
	return errors.Join(
		s.checkStaleReports(),
		s.checkReports(),
		s.checkEdits(),
		checkCacheKeyCoversFlags(s),
		s.checkPriorities("BUILDKITE_SOURCE=schedule"),
		s.with("BUILDKITE_COMMIT=HEAD").check(try{build: "ls base"}),
		s.with("BUILDKITE_COMMIT="+r.head).check(try{build: "ls head"}),
		checkSSHAddress(s, "BUILDKITE_REPO", "buildkite"),
	)
}

var shSteps = regexp.MustCompile(`(?s)sh '''(.*?)'''`)

func jenkins(s step, r *repository) error {
	text, err := os.ReadFile("Jenkinsfile")
	if err != nil {
		return err
	}
	stages := shSteps.FindAllStringSubmatch(string(text), -1)
	s = s.with("GIT_URL="+r.url, "GIT_COMMIT="+r.base, "BUILD_TAG=jenkins-my app-7", "JOB_NAME=my app", "PRIORITY=10",
		"WEIR_CAPABILITY="+os.Getenv("WEIR_CAPABILITY"))
	s.name, s.shell, s.script = "Jenkinsfile", "sh", stages[0][1]
	if err := errors.Join(s.checkStaleReports(), s.check(try{words: []string{"OK"}})); err != nil {
		return err
	}
	s.script = stages[1][1]
	return errors.Join(
		s.checkReports(),
		s.checkEdits(),
		s.checkRetries(func(int) []string { return nil }),
		checkCacheKeyCoversFlags(s),
		s.checkPriorities("PRIORITY=0"),
		s.with("CHANGE_FORK=stranger").check(try{build: "true", code: 1, words: []string{"nothing was built"}}),
		s.with("GIT_COMMIT="+r.agentMerge).check(try{build: bothSides}),
		s.with("GIT_COMMIT="+r.serverMerge).check(try{build: "git rev-parse HEAD", words: []string{"\n" + r.serverMerge + "\n"}}),
		checkSSHAddress(s, "GIT_URL", "jenkins"),
	)
}

// checkSSHAddress checks that the cluster accepts the step's job with the usual address for ssh. It
// submits to a new pool, which has no workers that would fetch from there.
func checkSSHAddress(s step, variable, pool string) error {
	create := exec.Command("weir", "pool", "create", pool, "--connect", os.Getenv("WEIR_ADMIN"), "--worker-cap", filepath.Join(s.dir, pool+".cap"))
	if out, err := create.CombinedOutput(); err != nil {
		return fmt.Errorf("create a pool: %w: %s", err, out)
	}
	s = s.with(variable+"=git@git.example.org:team/app.git", "WEIR_POOL="+pool)
	return s.check(try{build: "true", after: " is waiting", signal: syscall.SIGTERM, code: 5})
}
