// Command ci checks the CI steps in this directory. It runs the script of each step with its
// CI system's variables, against a cluster that ../with-cluster has started.
package main

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"

	"go.yaml.in/yaml/v3"
)

func main() {
	dir, err := os.MkdirTemp("", "ci")
	if err == nil {
		err = errors.Join(check(dir), os.RemoveAll(dir))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "ci:", err)
		os.Exit(1)
	}
	fmt.Println("ci: the steps for GitHub, GitLab, Buildkite and Jenkins build, fail and end as documented")
}

// machine runs scripts like a CI system's agent.
type machine struct {
	dir string
	env []string
}

func check(dir string) error {
	base, err := prepare(dir)
	if err != nil {
		return err
	}
	for _, system := range []func(machine) error{github, gitlab, buildkite, jenkins} {
		if err := system(machine{dir, base}); err != nil {
			return err
		}
	}
	return nil
}

// prepare packs the program under test as a release and returns the variables that name it.
func prepare(dir string) ([]string, error) {
	program, err := exec.LookPath("weir")
	if err != nil {
		return nil, err
	}
	const name = "weir_9.9_linux_amd64"
	if err := errors.Join(os.Mkdir(filepath.Join(dir, name), 0o755), os.Symlink(program, filepath.Join(dir, name, "weir"))); err != nil {
		return nil, err
	}
	if out, err := exec.Command("tar", "-I", "gzip -1", "-chf", filepath.Join(dir, name+".tar.gz"), "-C", dir, name).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("tar: %w: %s", err, out)
	}
	packed, err := os.ReadFile(filepath.Join(dir, name+".tar.gz"))
	if err != nil {
		return nil, err
	}
	agent := "#!/bin/sh\ncase $1 in secret) cat \"$TEST_CAPABILITY\";; annotate) cat >>\"$TEST_NOTES\";; esac\n"
	if err := os.WriteFile(filepath.Join(dir, "buildkite-agent"), []byte(agent), 0o755); err != nil {
		return nil, err
	}
	return []string{
		"PATH=" + dir + ":/usr/local/bin:/usr/bin:/bin", "HOME=" + dir, "WEIR_VERSION=9.9", "WEIR_URL=file://" + dir,
		fmt.Sprintf("WEIR_SHA256=%x", sha256.Sum256(packed)), "WEIR_POOL=" + os.Getenv("WEIR_POOL"),
	}, nil
}

// run runs a script with another build instead of make test.
func (m machine) run(shell []string, script, build string, more ...string) (log string, code int, err error) {
	if !strings.Contains(script, "-- make test") && build != "" {
		return "", 0, errors.New("the script builds nothing")
	}
	cmd := exec.Command(shell[0], append(shell[1:], strings.ReplaceAll(script, "-- make test", "-- "+build))...)
	cmd.Dir, cmd.Env = m.dir, append(m.env, more...)
	out := &watched{on: "lasts long", then: func() error { return cmd.Process.Signal(syscall.SIGINT) }}
	cmd.Stdout, cmd.Stderr = out, out
	err = cmd.Run()
	if exit := (*exec.ExitError)(nil); errors.As(err, &exit) {
		err = nil
	}
	return out.log.String(), cmd.ProcessState.ExitCode(), err
}

// watched cancels the step when its log contains a word.
type watched struct {
	log  bytes.Buffer
	on   string
	then func() error
}

func (w *watched) Write(p []byte) (int, error) {
	n, _ := w.log.Write(p)
	if w.then != nil && bytes.Contains(w.log.Bytes(), []byte(w.on)) {
		err := w.then()
		w.then = nil
		return n, err
	}
	return n, nil
}

const fails = `sh -c 'echo ::error::mine; exit 3'`

// expect runs a step and reports what is missing in its log.
func (m machine) expect(of string, shell []string, script, build string, code int, words []string, more ...string) (string, error) {
	log, got, err := m.run(shell, script, build, more...)
	if err != nil {
		return "", fmt.Errorf("%s: %w", of, err)
	}
	for _, word := range words {
		if !strings.Contains(log, word) || got != code {
			return "", fmt.Errorf("%s ended with %d, want %d and %q in\n%s", of, got, code, word, log)
		}
	}
	return log, nil
}

// read reads a YAML file.
func read(file string, v any) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	if err := yaml.Unmarshal(text, v); err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	return nil
}

func github(m machine) error {
	var f struct {
		Jobs map[string]struct{ Steps []struct{ Run string } }
	}
	if err := read("github.yml", &f); err != nil {
		return err
	}
	capability, err := os.ReadFile(os.Getenv("WEIR_CAPABILITY"))
	if err != nil {
		return err
	}
	server, repository, _ := strings.Cut(strings.TrimSuffix(os.Getenv("WEIR_REPO"), ".git"), "://")
	host, path, _ := strings.Cut(repository, "/")
	env := []string{"GITHUB_ACTIONS=true", "RUNNER_TEMP=" + m.dir, "GITHUB_PATH=" + m.dir + "/path", "GITHUB_SERVER_URL=" + server + "://" + host,
		"GITHUB_REPOSITORY=" + path, "GITHUB_SHA=" + os.Getenv("WEIR_COMMIT"), "WEIR_CAPABILITY=" + string(capability)}
	bash, steps := []string{"bash", "-e", "-c"}, f.Jobs["build"].Steps
	if _, err := m.expect("GitHub's first step", bash, steps[0].Run, "", 0, []string{"OK"}, env...); err != nil {
		return err
	}
	for build, want := range map[string]struct {
		code  int
		words []string
	}{
		"ls":                                 {0, []string{"::group::weir job", "::stop-commands::", "succeeded"}},
		fails:                                {1, []string{"\n::error title=weir job "}},
		`sh -c 'echo lasts long; sleep 100'`: {5, []string{"cancelled"}},
	} {
		if _, err := m.expect("GitHub's step with "+build, bash, steps[1].Run, build, want.code, want.words, env...); err != nil {
			return err
		}
	}
	return nil
}

func gitlab(m machine) error {
	var f struct{ Build struct{ Script []string } }
	if err := read("gitlab.yml", &f); err != nil {
		return err
	}
	env := []string{"GITLAB_CI=true", "CI_PROJECT_URL=" + strings.TrimSuffix(os.Getenv("WEIR_REPO"), ".git"), "CI_PROJECT_PATH=group/app",
		"CI_COMMIT_SHA=" + os.Getenv("WEIR_COMMIT"), "WEIR_CAPABILITY=" + os.Getenv("WEIR_CAPABILITY")}
	if err := os.Chmod(os.Getenv("WEIR_CAPABILITY"), 0o666); err != nil { // as runners write it
		return err
	}
	_, err := m.expect("GitLab's job", []string{"sh", "-e", "-c"}, strings.Join(f.Build.Script, "\n"), fails, 1, []string{"section_start:", "failed (exit code 3)"}, env...)
	return err
}

func buildkite(m machine) error {
	var f struct{ Steps []struct{ Command string } }
	if err := read("buildkite.yml", &f); err != nil {
		return err
	}
	env := []string{"BUILDKITE=true", "BUILDKITE_STEP_ID=step", "BUILDKITE_JOB_ID=job", "BUILDKITE_REPO=" + os.Getenv("WEIR_REPO"),
		"BUILDKITE_COMMIT=" + os.Getenv("WEIR_COMMIT"), "BUILDKITE_PIPELINE_SLUG=app",
		"TEST_CAPABILITY=" + os.Getenv("WEIR_CAPABILITY"), "TEST_NOTES=" + m.dir + "/notes"}
	script, bash := strings.ReplaceAll(f.Steps[0].Command, "$$", "$"), []string{"bash", "-e", "-c"}
	if _, err := m.expect("Buildkite's step", bash, script, fails, 1, []string{"--- weir job", "+++ weir job"}, env...); err != nil {
		return err
	}
	if notes, err := os.ReadFile(m.dir + "/notes"); err != nil || !strings.Contains(string(notes), "failed (exit code 3)") {
		return fmt.Errorf("buildkite: the annotation is %q, %v", notes, err)
	}
	if _, err := m.expect("Buildkite's step on another agent", bash, script, fails, 1, []string{"already submitted"}, append(env, "BUILDKITE_RETRY_TYPE=automatic")...); err != nil {
		return err
	}
	log, err := m.expect("Buildkite's step, retried by hand", bash, script, fails, 1, nil, append(env, "BUILDKITE_RETRY_TYPE=manual")...)
	if err == nil && strings.Contains(log, "already submitted") {
		err = errors.New("buildkite: a step that is retried by hand makes no build")
	}
	return err
}

var shSteps = regexp.MustCompile(`(?s)sh '''(.*?)'''`)

func jenkins(m machine) error {
	text, err := os.ReadFile("Jenkinsfile")
	if err != nil {
		return err
	}
	env := []string{"GIT_URL=" + os.Getenv("WEIR_REPO"), "GIT_COMMIT=" + os.Getenv("WEIR_COMMIT"), "BUILD_TAG=jenkins-my app-7", "JOB_NAME=my app",
		"WEIR_CAPABILITY=" + os.Getenv("WEIR_CAPABILITY")}
	steps, sh := shSteps.FindAllSubmatch(text, -1), []string{"sh", "-xe", "-c"}
	if _, err := m.expect("Jenkins' first stage", sh, string(steps[0][1]), "", 0, []string{"OK"}, env...); err != nil {
		return err
	}
	if _, err := m.expect("Jenkins' stage", sh, string(steps[1][1]), "ls", 0, []string{"succeeded"}, env...); err != nil {
		return err
	}
	_, err = m.expect("Jenkins' stage on another agent", sh, string(steps[1][1]), "ls", 0, []string{"already submitted"}, env...)
	return err
}
