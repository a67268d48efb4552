//go:build linux

package citest

import (
	"cmp"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/weirbuild/weir/cli/internal/local/weirtest"
)

// runner is a fresh machine for one CI job. It has a shallow checkout with a detached HEAD, at a path
// of its own, and remembers no upload.
type runner struct {
	*world
	home, checkout string
	branch, commit string
	env            []string
	// onLasting, if set, is called with the step's process id when the build prints lastingMark.
	onLasting func(pid int)
}

// step is a script of a CI job.
type step struct {
	shell, script string
	env           []string
	id            string
}

const (
	lastingMark = "lasts long"
	lastingTest = "echo " + lastingMark + "; sleep 600"
)

// newRunner checks out the last commit of the current branch.
func (w *world) newRunner() *runner {
	w.Helper()
	home := w.TempDir()
	r := &runner{
		world: w, home: home, checkout: filepath.Join(home, "app"),
		branch: w.runGit("branch", "--show-current"), commit: w.runGit("rev-parse", "HEAD"),
	}
	r.env = slices.Concat(w.settings, []string{"HOME=" + home})
	weirtest.RunGit(w.TB, home, "clone", "-q", "--depth", "1", "--branch", r.branch, w.repositoryURL(), "app")
	weirtest.RunGit(w.TB, r.checkout, "checkout", "-q", "--detach")
	return r
}

func (r *runner) setVariables(variables ...string) { r.env = append(r.env, variables...) }

var (
	jobNumber  = regexp.MustCompile(`weir: job (\d+)`)
	startsWeir = regexp.MustCompile(`exec \S*weir"? (run|submit) `)
)

// check runs steps until one fails, checks the exit code and the log, and returns the log.
func (r *runner) check(steps []step, wantCode int, wantInLog ...string) string {
	r.Helper()
	var log weirtest.Buffer
	code := 0
	for _, s := range steps {
		code = r.runStep(s, &log)
		if code != 0 {
			break
		}
	}
	if code != wantCode || slices.ContainsFunc(wantInLog, func(text string) bool { return !log.Contains(text) }) {
		r.Fatalf("the job ended with %d, want %d and %q in\n%s", code, wantCode, wantInLog, &log)
	}
	return log.String()
}

func (r *runner) runStep(s step, log *weirtest.Buffer) int {
	r.Helper()
	addedPath, _ := os.ReadFile(filepath.Join(r.home, "path")) // missing until a step adds to PATH
	path := strings.Join(append(strings.Fields(string(addedPath)), r.home, "/usr/local/bin:/usr/bin:/bin"), ":")
	ctx, cancel := context.WithTimeout(r.Context(), 5*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, s.shell, "-ec", s.script)
	cmd.WaitDelay = time.Minute // a killed shell's children may hold its output open
	cmd.Dir, cmd.Env = r.checkout, slices.Concat([]string{"PATH=" + path}, r.env, s.env)
	cmd.Stdout, cmd.Stderr = log, log
	r.Must(cmd.Start())
	if r.onLasting != nil && startsWeir.MatchString(s.script) {
		r.WaitUntil("the build to start", func() bool { return log.Contains(lastingMark) })
		r.onLasting(cmd.Process.Pid)
	}
	_ = cmd.Wait() // the exit code tells
	return cmd.ProcessState.ExitCode()
}

// signalWhenLasting makes the runner send a signal to the step's own process, once the build runs.
func (r *runner) signalWhenLasting(signal syscall.Signal) {
	r.onLasting = func(pid int) { r.Must(syscall.Kill(pid, signal)) }
}

// actionStep is a step of a workflow or an action for GitHub.
type actionStep struct {
	ID, Uses, Run string
	With, Env     map[string]string
}

var expression = regexp.MustCompile(`\$\{\{ (.*?) \}\}`)

// fillIn replaces each expression with its entry in values. It evaluates nothing.
func fillIn(text string, values map[string]string) string {
	return expression.ReplaceAllStringFunc(text, func(found string) string { return values[expression.FindStringSubmatch(found)[1]] })
}

func (s actionStep) toStep(values map[string]string) step {
	var env []string
	for name, value := range s.Env {
		env = append(env, name+"="+fillIn(value, values))
	}
	return step{shell: "bash", script: s.Run, env: env, id: s.ID}
}

// listActionSteps returns the steps of a composite action. The defaults that users fill in come from
// the runner's variables of those names.
func (r *runner) listActionSteps(text string, with, values map[string]string) (steps []step) {
	r.Helper()
	var action struct {
		Inputs map[string]struct{ Default string }
		Runs   struct{ Steps []actionStep }
	}
	r.Must(yaml.Unmarshal([]byte(text), &action))
	filledIn := map[string]string{"WEIR_POOL": pool}
	for _, variable := range r.env {
		name, value, _ := strings.Cut(variable, "=")
		filledIn[name] = value
	}
	inputs := map[string]string{}
	for name, input := range action.Inputs {
		inputs["inputs."+name] = fillIn(cmp.Or(with[name], filledIn[input.Default], input.Default), values)
	}
	for _, s := range action.Runs.Steps {
		steps = append(steps, s.toStep(inputs))
	}
	return steps
}

// nameDefaultBranch gives r an event of GitHub, in which main is the default branch.
func (r *runner) nameDefaultBranch() {
	writeFile(r.TB, r.home+"/push.json", `{"repository": {"default_branch": "main"}}`)
	r.setVariables("GITHUB_EVENT_PATH=" + r.home + "/push.json")
}

// listExampleSteps makes r a runner of GitHub with a push, and returns the steps of a job in a workflow
// of examples/ci. values are those of its expressions, as pairs.
func (r *runner) listExampleSteps(workflow, job string, pairs ...string) (steps []step) {
	r.Helper()
	var file struct {
		Name string
		Jobs map[string]struct{ Steps []actionStep }
	}
	r.Must(yaml.Unmarshal([]byte(readExample(r.TB, workflow)), &file))
	r.nameDefaultBranch()
	r.setVariables("GITHUB_ACTIONS=true", "GITHUB_EVENT_NAME=push", "GITHUB_REF=refs/heads/"+r.branch, "GITHUB_SHA="+r.commit,
		"GITHUB_SERVER_URL="+r.serverURL, "GITHUB_REPOSITORY=team/app", "GITHUB_WORKFLOW="+file.Name, "GITHUB_JOB="+job, "GITHUB_RUN_ID=7",
		"GITHUB_WORKSPACE="+r.checkout, "RUNNER_TEMP="+r.home, "GITHUB_PATH="+r.home+"/path", "GITHUB_OUTPUT="+r.home+"/output")
	values := map[string]string{"secrets.WEIR_CAPABILITY": readFile(r.TB, r.Path("ci.cap"))}
	for pair := range slices.Chunk(pairs, 2) {
		values[pair[0]] = pair[1]
	}
	for _, s := range file.Jobs[job].Steps {
		switch s.Uses {
		case "":
			steps = append(steps, s.toStep(values))
		case "./.github/actions/setup-weir", "./.github/actions/weir":
			steps = append(steps, r.listActionSteps(readExample(r.TB, "action.yml"), s.With, values)...)
		}
	}
	return steps
}

// checkPush runs github.yml on a new runner, for a push of the last commit.
func (w *world) checkPush(wantCode int, wantInLog ...string) string {
	w.Helper()
	r := w.newRunner()
	return r.check(listGitHubSteps(r), wantCode, wantInLog...)
}
