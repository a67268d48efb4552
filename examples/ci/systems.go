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

// installOnGitHub runs the first step of a workflow's job, and returns the second.
func installOnGitHub(s step, r *repository, file, job string) (step, error) {
	var f struct {
		Jobs map[string]struct {
			If, Name string
			Steps    []struct{ Run string }
		}
	}
	capability, err := os.ReadFile(os.Getenv("WEIR_CAPABILITY"))
	if err := errors.Join(err, read(file, &f)); err != nil {
		return s, err
	}
	if j := f.Jobs[job]; j.Name != "${{ ("+j.If+") && 'build' || 'not built' }}" {
		return s, fmt.Errorf("%s: a skipped job counts as passed, so its name must depend on its condition; it is %q", file, j.Name)
	}
	temp := filepath.Dir(s.dir) // in PATH
	s = s.with("GITHUB_ACTIONS=true", "RUNNER_TEMP="+temp, "GITHUB_PATH="+temp+"/path", "GITHUB_SERVER_URL="+r.server.URL, "GITHUB_REPOSITORY=team/app",
		"GITHUB_RUN_ID=1658821493", "GITHUB_JOB="+job, "GITHUB_SHA="+r.base, "WEIR_CAPABILITY="+string(capability))
	s.name, s.shell, s.script = file, "bash", f.Jobs[job].Steps[0].Run
	err = s.check(try{words: []string{"OK"}})
	if strings.Contains(f.Jobs[job].Steps[1].Run, "--download") {
		err = errors.Join(err, s.checkStaleReports())
	}
	s.script = f.Jobs[job].Steps[1].Run
	return s, err
}

func github(s step, r *repository) error {
	s, err := installOnGitHub(s, r, "github.yml", "build")
	if err != nil {
		return err
	}
	return errors.Join(
		s.with("GITHUB_SHA="+r.serverMerge).check(try{build: bothSides, words: []string{"::group::weir job", "::stop-commands::"}}),
		s.checkReports(),
		s.checkEdits(),
		s.checkRetries(func(n int) []string { return []string{fmt.Sprint("GITHUB_RUN_ATTEMPT=", n+1)} }, "\n::error title=weir job "),
	)
}

func githubFork(s step, r *repository) error {
	s, err := installOnGitHub(s, r, "github-forks.yml", "build-fork")
	if err != nil {
		return err
	}
	s = s.with("BASE_SHA="+r.base, "HEAD_SHA="+r.head)
	return errors.Join(s.check(try{build: bothSides}), s.checkEdits())
}

func gitlab(s step, r *repository) error {
	var f struct{ Build struct{ Script []string } }
	// Runners write the file with this mode.
	if err := errors.Join(read("gitlab.yml", &f), os.Chmod(os.Getenv("WEIR_CAPABILITY"), 0o666)); err != nil {
		return err
	}
	s = s.with("GITLAB_CI=true", "CI_PROJECT_URL="+r.server.URL+"/team/app", "CI_PROJECT_PATH=team/app", "CI_PIPELINE_ID=7", "CI_JOB_NAME=build: [linux, 2]",
		"CI_COMMIT_SHA="+r.base, "WEIR_CAPABILITY="+os.Getenv("WEIR_CAPABILITY"))
	s.name, s.shell, s.script = "gitlab.yml", "sh", strings.Join(f.Build.Script, "\n")
	return errors.Join(
		s.checkStaleReports(),
		s.checkReports(),
		s.checkEdits(),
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
		"BUILDKITE_PIPELINE_SLUG=app", "TEST_CAPABILITY="+os.Getenv("WEIR_CAPABILITY"), "TEST_NOTES="+notes)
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
	s = s.with("GIT_URL="+r.url, "GIT_COMMIT="+r.base, "BUILD_TAG=jenkins-my app-7", "JOB_NAME=my app", "WEIR_CAPABILITY="+os.Getenv("WEIR_CAPABILITY"))
	s.name, s.shell, s.script = "Jenkinsfile", "sh", stages[0][1]
	if err := errors.Join(s.checkStaleReports(), s.check(try{words: []string{"OK"}})); err != nil {
		return err
	}
	s.script = stages[1][1]
	return errors.Join(
		s.checkReports(),
		s.checkEdits(),
		s.checkRetries(func(int) []string { return nil }),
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
