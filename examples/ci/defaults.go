//go:build linux

package main

import (
	"errors"
	"fmt"
	"os/exec"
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
		checkJobs(private),
		checkReusableWorkflow(private),
		checkFlagDiffers("--ci-step", private, private.with("STEP_TOKEN=the-retrys-token")),
		checkFlagDiffers("--cache-key", s, s.with(`STEP_MATRIX={"cc": "gcc"}`), s.with(`STEP_MATRIX={"cc": "clang"}`), s.with("GITHUB_WORKFLOW=nightly"),
			s.with("STEP_CACHE_KEY=a"), s.with("STEP_CACHE_KEY=a", `STEP_MATRIX={"cc": "gcc"}`)))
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
