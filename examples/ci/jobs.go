//go:build linux

package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// jobCase is a test case from testdata/jobs.yml: a workflow whose job "build" uses the action.
type jobCase struct {
	Name, Workflow string
	Steps          string   // the input steps as the runner fills it in; if empty, one step that runs make
	Variables      []string // the variables that the runner gives the action
	Refusal        []string // texts of the action's refusal
	Remedy         []string // more variables, with which the action must accept the job
}

// checkJobs checks that the action refuses a job if its build would lack something that the job sets up on the runner.
func checkJobs(s step) error {
	var cases []jobCase
	dir := filepath.Join(s.dir, ".github", "workflows")
	errs := []error{read("testdata/jobs.yml", &cases), os.MkdirAll(dir, 0o755)}
	for _, c := range cases {
		text := strings.ReplaceAll(c.Workflow, "WEIR", "uses: ./.github/actions/weir\n        with:\n          steps: |\n            - run: make")
		if err := errors.Join(os.WriteFile(filepath.Join(dir, "ci.yaml"), []byte(text), 0o644), c.check(s)); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", c.Name, err))
		}
	}
	return errors.Join(errors.Join(errs...), os.RemoveAll(dir))
}

func (c jobCase) check(s step) error {
	s = s.with("STEP_RUNNER_ONLY=", "STEP_PRIVATE=", "STEP_STEPS="+cmp.Or(c.Steps, "- run: make")).with(c.Variables...)
	if c.Refusal != nil {
		if err := s.check(try{code: 1, words: c.Refusal}); err != nil || c.Remedy == nil {
			return err
		}
	}
	_, err := s.with(c.Remedy...).submitArguments()
	return err
}
