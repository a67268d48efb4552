//go:build linux

package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

var submitCommand = regexp.MustCompile(`(exec weir|"\S+/weir") submit `)

// submitArguments returns the arguments that the step would give to weir submit.
func (s step) submitArguments() ([]string, error) {
	cmd := exec.Command(s.shell, "-ec", submitCommand.ReplaceAllLiteralString(s.script, `printf '%s\0' `))
	cmd.Dir, cmd.Env = s.dir, s.env
	out, err := cmd.CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("%s: %w: %s", s.name, err, out)
	}
	return strings.Split(string(out), "\x00"), nil
}

// checkDefaults checks when the action passes the run's token and variables, and which builds share a cache.
func checkDefaults(s step) error {
	withRun := s.with("STEP_PRIVATE=true")
	private := withRun.with("STEP_STEPS=- run: make")
	var errs []error
	for _, c := range []struct {
		name                   string
		step                   step
		hasToken, hasVariables bool
	}{
		{"a private repository", private, true, true},
		{"a public repository", private.with("STEP_PRIVATE=false"), false, true},
		{"the workers' login", private.with("STEP_WORKER_LOGIN=true"), false, true},
		{"another repository", private.with("STEP_FLAGS=--repo=other"), false, true},
		{"a file with credentials", private.with("STEP_FLAGS=--git-credentials key"), false, true},
		{"a variable with credentials", private.with("STEP_FLAGS=--git-credentials-env KEY"), false, true},
		{"a fork", private.with("GITHUB_EVENT_NAME=pull_request_target", "STEP_BASE=a", "STEP_HEAD=b", "STEP_FLAGS=--pool forks"), false, true},
		{"the input run", withRun, false, false},
	} {
		args, err := c.step.submitArguments()
		if slices.Contains(args, "STEP_TOKEN") != c.hasToken || slices.Contains(args, "GITHUB_JOB=build") != c.hasVariables {
			err = errors.Join(err, fmt.Errorf("for %s, the action passes %.50q", c.name, args))
		}
		errs = append(errs, err)
	}
	return errors.Join(errors.Join(errs...),
		private.with("STEP_ENV=MISSING").check(try{code: 1, words: []string{"the input env names MISSING"}}),
		private.with("STEP_ENV=GH_TOKEN", "GH_TOKEN=the-runs-token").check(try{code: 1, words: []string{"everyone could read"}}),
		checkUnnamedVariables(private),
		checkForeignVariables(private),
		checkWorkflowDefaults(private),
		checkEarlyExpressions(private),
		checkReusableWorkflow(private),
		checkFlagDiffers("--ci-step", private, private.with("STEP_TOKEN=the-retrys-token")),
		checkFlagDiffers("--cache-key", s, s.with(`STEP_MATRIX={"cc": "gcc"}`), s.with(`STEP_MATRIX={"cc": "clang"}`), s.with("GITHUB_WORKFLOW=nightly"),
			s.with("STEP_CACHE_KEY=a"), s.with("STEP_CACHE_KEY=a", `STEP_MATRIX={"cc": "gcc"}`)))
}

// withWorkflow calls check while the step's checkout has a workflow with the given text.
func withWorkflow(s step, text string, check func() error) error {
	dir := filepath.Join(s.dir, ".github", "workflows")
	if err := errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(filepath.Join(dir, "ci.yaml"), []byte(text), 0o644)); err != nil {
		return err
	}
	return errors.Join(check(), os.RemoveAll(dir))
}

// checkAccepted checks that the action would submit the step's build.
func (s step) checkAccepted() error {
	_, err := s.submitArguments()
	return err
}

// checkUnnamedVariables checks that the action refuses to build without a variable that the workflow sets.
func checkUnnamedVariables(s step) error {
	const text = `env: {CI: true, "CC": gcc}
jobs:
  build:
    env:
      RUSTFLAGS: -Dwarnings
      TOKEN: ${{ secrets.TOKEN }}
    steps:
      - run: echo ${PATH:-none}
  other:
    env:
      OF_ANOTHER_JOB: 1
`
	s = s.with("CI=true", "CC=gcc", "RUSTFLAGS=-Dwarnings", "TOKEN=swordfish")
	return withWorkflow(s, text, func() error {
		return errors.Join(
			s.with("STEP_ENV=RUSTFLAGS", "STEP_RUNNER_ENV=TOKEN", `STEP_FLAGS=--env "CC=$CC"`).checkAccepted(),
			s.with("STEP_ENV=CC RUSTFLAGS", "STEP_FLAGS=--git-credentials-env=TOKEN").checkAccepted(),
			s.with(`STEP_FLAGS=--name "$CC" --service-env db:TOKEN=a`).check(try{code: 1, words: []string{"sets CC RUSTFLAGS TOKEN"}}),
			s.check(try{code: 1, words: []string{"a workflow sets CC RUSTFLAGS TOKEN, which"}}),
			s.with("STEP_ENV=CC", "STEP_SECRETS=TOKEN").check(try{code: 1, words: []string{"a workflow sets RUSTFLAGS, which"}}))
	})
}

// checkForeignVariables checks that the action notices what an earlier step has written to GITHUB_ENV or
// GITHUB_PATH. This program is the step's runner, so its own variables must not count.
func checkForeignVariables(s step) error {
	s.env = slices.Concat(os.Environ(), s.env)
	s = s.with("STRICT=a\nb=c", "ACTIONS_RUNTIME_URL=u", "INPUT_POOL=p", "A_TEST_ENV_NAME_1=a")
	withTools := s.with("STEP_ENV=STRICT", "PATH=/opt/node/20/bin:"+os.Getenv("PATH"))
	return errors.Join(
		s.with("STEP_ENV=STRICT").checkAccepted(),
		withTools.with("STEP_RUNNER_ENV=PATH").checkAccepted(),
		withTools.check(try{code: 1, words: []string{"would not get the tools in /opt/node/20/bin"}}),
		s.check(try{code: 1, words: []string{"a workflow sets STRICT, which"}}))
}

// checkWorkflowDefaults checks that the action refuses to ignore the defaults of a workflow.
func checkWorkflowDefaults(s step) error {
	const text = `defaults: {run: {shell: bash}}
jobs:
  build:
    defaults:
      run:
        # the web pages have their own tests

        working-directory: web
    steps:
      - uses: ./.github/actions/weir
`
	const withoutDefaults = `jobs:
  build:
    defaults:
      run: {} # shell: sh
    steps:
      - uses: ./.github/actions/weir
      - run: make
        shell: sh
        working-directory: web
`
	return errors.Join(withWorkflow(s, withoutDefaults, s.checkAccepted), withWorkflow(s, text, func() error {
		return errors.Join(
			s.with("STEP_SHELL=bash", "STEP_FLAGS=--dir web").checkAccepted(),
			s.with("GITHUB_JOB=of-another-workflow").checkAccepted(),
			s.with("STEP_SHELL=bash").check(try{code: 1, words: []string{"add --dir to flags"}}),
			s.with("STEP_FLAGS=--dir .").check(try{code: 1, words: []string{"add the input shell"}}))
	}))
}

// checkEarlyExpressions checks that the action refuses an expression that the runner fills in before a step has set its variable.
func checkEarlyExpressions(s step) error {
	const text = `jobs:
  build:
    steps:
      - uses: ./.github/actions/weir
        with:
          steps: |
            - if: ${{ env.SLOW == 'yes' }}
              run: make slow-tests CC=${{ env.CC }}
      - run: echo ${{ env.LATER }}
`
	return withWorkflow(s, text, func() error {
		return errors.Join(
			s.with(`STEP_STEPS=- run: make CC=gcc; echo "LATER=1" >>"$GITHUB_ENV"`).checkAccepted(),
			s.with(`STEP_STEPS=- run: echo "SLOW=yes" >>"$GITHUB_ENV"`).check(try{code: 1, words: []string{"fills in env.SLOW before"}}))
	})
}

// checkCacheKeyCoversFlags checks that entries of a matrix which differ only in --env have separate caches.
func checkCacheKeyCoversFlags(s step) error {
	s.script = strings.Replace(s.script, "set -- --cache", `set -- --env "CC=$CC" --cache`, 1)
	return checkFlagDiffers("--cache-key", s.with("CC=gcc"), s.with("CC=clang"))
}

// checkReusableWorkflow checks that calls of one workflow, which have the same job and matrix, share no cache and no result.
func checkReusableWorkflow(s step) error {
	s = s.with("STEP_FLAGS=--cache build", "STEP_ENV=CC", "CC=gcc", "STEP_SECRETS=KEY", "KEY=staging")
	return errors.Join(
		checkFlagDiffers("--cache-key", s, s.with("CC=clang"), s.with("STEP_STEPS=- run: make CC=tcc"), s.with("STEP_FLAGS=--cache build --env A=b")),
		checkFlagDiffers("--ci-step", s, s.with("KEY=production")))
}

// checkFlagDiffers checks that every step passes a different value for the given flag of weir
// submit.
func checkFlagDiffers(flag string, steps ...step) error {
	var keys []string
	for _, s := range steps {
		args, err := s.submitArguments()
		at := slices.Index(args, flag)
		if at < 0 || slices.Contains(keys, args[at+1]) {
			return errors.Join(err, fmt.Errorf("%s passes %q, but needs another %s than %q", s.name, args, flag, keys))
		}
		keys = append(keys, args[at+1])
	}
	return nil
}
