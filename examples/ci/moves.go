//go:build linux

package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"go.yaml.in/yaml/v3"
)

// move is a test case from testdata/moves.yml: the steps of a CI job, which must give the same
// result on a runner and when moved to weir.
type move struct {
	Name        string
	FailedStep  int  `yaml:"failedStep"`  // number of the step that fails; 0 if the job passes
	ExitCode    int  `yaml:"exitCode"`    // exit code of that step; 0 stands for 1
	NeedsRunner bool `yaml:"needsRunner"` // the steps need a real runner, not failedStepOnRunner
	NeedsWorker bool `yaml:"needsWorker"` // the steps need a real worker, so only make gitea runs them
	Steps       string
}

func readMoves() (moves []move, err error) {
	err = read("testdata/moves.yml", &moves)
	return moves, err
}

// failedStepOnRunner runs steps as GitHub's runner does, and returns the number of the first step
// that fails, or 0. It does not support GITHUB_ENV or GITHUB_PATH; make gitea tests those with a
// real runner.
func failedStepOnRunner(list, dir string, env []string) (int, error) {
	var steps []struct {
		Run, Shell, If   string
		WorkingDirectory string `yaml:"working-directory"`
		ContinueOnError  bool   `yaml:"continue-on-error"`
	}
	if err := yaml.Unmarshal([]byte(list), &steps); err != nil {
		return 0, err
	}
	shells := map[string]string{"": "bash -e {0}", "bash": "bash -eo pipefail {0}", "sh": "sh -e {0}"}
	for i, s := range steps {
		if s.If == "false" {
			continue
		}
		script := filepath.Join(dir, fmt.Sprint(".step", i))
		if err := os.WriteFile(script, []byte(s.Run), 0o644); err != nil {
			return 0, err
		}
		command := strings.Fields(strings.Replace(cmp.Or(shells[s.Shell], s.Shell), "{0}", script, 1))
		cmd := exec.Command(command[0], command[1:]...)
		cmd.Dir, cmd.Env = filepath.Join(dir, s.WorkingDirectory), append([]string{"GITHUB_WORKSPACE=" + dir}, env...)
		if cmd.Run() != nil && !s.ContinueOnError {
			return i + 1, nil
		}
	}
	return 0, nil
}

// stepsWithoutCluster returns a step that writes the action's script for STEP_STEPS, and runs it in a new directory.
func stepsWithoutCluster(parent string, env []string) (step, error) {
	scripts, err := actionScripts("action.yml")
	if err != nil {
		return step{}, err
	}
	dir, err := os.MkdirTemp(parent, "moved")
	s := step{name: "the input steps", dir: dir, env: env, shell: "bash"}
	s.script = scripts[1] + `exec bash "$RUNNER_TEMP/weir-steps.sh"`
	return s.with("RUNNER_TEMP="+dir, "TMPDIR="+dir, "WEIR_CHECKOUT="+dir), err
}

// checkMoves checks that the action's script and a runner fail in the same step.
func checkMoves(dir string, env []string) error {
	moves, err := readMoves()
	errs := []error{err}
	for _, m := range moves {
		if m.NeedsWorker {
			continue
		}
		if err := m.check(dir, env); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", m.Name, err))
		}
	}
	return errors.Join(errs...)
}

func (m move) check(dir string, env []string) error {
	if !m.NeedsRunner {
		original, err := os.MkdirTemp(dir, "original")
		if err != nil {
			return err
		}
		failed, err := failedStepOnRunner(m.Steps, original, env)
		if err != nil || failed != m.FailedStep {
			return errors.Join(err, fmt.Errorf("the original fails in step %d, want %d", failed, m.FailedStep))
		}
	}
	s, err := stepsWithoutCluster(dir, env)
	if err != nil {
		return err
	}
	s = s.with("STEP_STEPS=" + m.Steps)
	if m.FailedStep == 0 {
		return s.check(try{words: []string{"==> Step 1 ("}})
	}
	return s.check(try{code: cmp.Or(m.ExitCode, 1), words: []string{fmt.Sprintf("error: Step %d (", m.FailedStep)}})
}

// checkRefusedSteps checks that the action refuses what it cannot run as a runner would.
func checkRefusedSteps(dir string, env []string) error {
	s, err := stepsWithoutCluster(dir, env)
	errs := []error{err}
	for list, reason := range map[string]string{
		"make test":                          "line 1 of the input steps: expected KEY: VALUE",
		"# nothing":                          "has no commands",
		"- name: a\n- run: b":                "has no commands",
		"- run: a\n    && b":                 "line 2 of the input steps: expected KEY: VALUE",
		"- run: a\n  run: b":                 "has run twice",
		"- run: a\n  - run: b":               "indent all keys alike",
		"- run: >\n    a\n      b":           "indent all lines below run: > alike",
		"- run: a\n  id: b":                  "has no id and no outputs",
		`- run: "a\nb"`:                      "cannot read the value of run",
		"- uses: actions/setup-go@v5":        "cannot have uses",
		"- run: a\n  env:\n    A: b":         "move env",
		"- run: a\n  if: matrix.db == 'sql'": "if must be true or false",
		"- run: a\n  shell: pwsh":            "must be bash, sh, python",
	} {
		errs = append(errs, s.with("STEP_STEPS="+list).check(try{code: 1, words: []string{"nothing was built", reason}}))
	}
	return errors.Join(errs...)
}

// checkMasks checks that the log hides a value after a tool has named it with add-mask, even if a part of it is hidden too.
func checkMasks(dir string, env []string) error {
	const list = `STEP_STEPS=- run: printf '::add-%s::%s\r\n' mask 'sword*%25fish%0Asecond' >&2
- run: echo 'one sword*%fish, a second, a sword'; printf 'no newline'`
	const nested = `STEP_STEPS=- run: printf '::add-mask::%s\n' sword swordfish; echo swordfish, broadsword`
	s, err := stepsWithoutCluster(dir, env)
	secrets := filepath.Join(s.dir, "secrets")
	return errors.Join(err, os.Mkdir(secrets, 0o700), os.WriteFile(filepath.Join(secrets, "TOKEN"), []byte("broadsword"), 0o600),
		s.with(list).check(try{words: []string{"\n::add-mask::***\n", "\none ***, a ***, a sword\nno newline"}}),
		s.with(nested, "WEIR_SECRETS="+secrets).check(try{words: []string{"\n***, ***\n"}}),
	)
}

// checkStepsOnWorker checks that steps get their variables and branch on a worker, but not the token, and can be cancelled.
func checkStepsOnWorker(s step) error {
	const list = `STEP_STEPS=- run: test "$GITHUB_SHA" = "$(git rev-parse HEAD)" && test "$files" = 'a "b"' && test "$OTHER" = flag
- run: '! env | grep -e the-runs.token -e ^UNNAMED= && ! grep -r the-runs.token .git "${WEIR_SECRETS:-.git}"'
- name: last
  run: exit 3`
	const cancelled = `STEP_STEPS=- run: trap 'echo "cleans $((1 + 1))"' EXIT; ` + lasting
	const onBranch = `STEP_STEPS=- run: echo "is on $(git branch --show-current)."`
	const inWorkspace = `STEP_STEPS=- run: test "$LIB /runner/app" = "$WEIR_CHECKOUT/lib $WEIR_CHECKOUT"
  working-directory: /runner/app`
	return errors.Join(
		s.with(`STEP_STEPS=- run: test "$GITHUB_ACTIONS" = true`).check(try{}),
		s.with(onBranch, "GITHUB_REF=refs/heads/fix/typo").check(try{words: []string{"\nis on fix/typo.\n"}}),
		s.with(onBranch, "GITHUB_REF=refs/tags/v1").check(try{words: []string{"\nis on .\n"}}),
		s.with(inWorkspace, "GITHUB_WORKSPACE=/runner/app", "STEP_ENV=LIB", "LIB=/runner/app/lib").check(try{}),
		s.with(`STEP_STEPS=- run: test "$command $flags" = 'a b'`, "STEP_ENV=command flags", "command=a", "flags=b").check(try{}),
		s.with(list, "STEP_ENV=files OTHER GITHUB_SHA", `files=a "b"`, "OTHER=input", "STEP_FLAGS=--env OTHER=flag").
			with("UNNAMED=1").check(try{code: 1, words: []string{"error: Step 3 (last) failed with exit code 3"}}),
		s.with(cancelled).check(try{after: "\nlasts long", signal: syscall.SIGTERM, code: 5, words: []string{"cleans 2"}}),
	)
}
