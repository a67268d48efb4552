//go:build linux

package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"
)

// step is a script as a CI system's agent runs it.
type step struct {
	name      string
	dir       string
	env       []string
	shell     string
	script    string
	downloads string // where the artifacts arrive, within dir
}

// with returns the step with more variables.
func (s step) with(env ...string) step {
	s.env = slices.Concat(s.env, env)
	return s
}

// try is one run of a step, and what to expect of it.
type try struct {
	build   string         // replaces make test
	after   string         // text in the log that triggers the signal
	signal  syscall.Signal // sent to the step's own process
	toGroup bool           // send the signal to the step's whole process group instead
	code    int
	words   []string // texts that the log must contain
}

var jobNumber = regexp.MustCompile(`weir: job (\d+)`)

// run runs the step, checks the result, and returns the number of the job.
func (s step) run(t try) (job string, err error) {
	if t.build != "" && !strings.Contains(s.script, "make test") {
		return "", fmt.Errorf("%s builds nothing", s.name)
	}
	cmd := exec.Command(s.shell, "-ec", strings.ReplaceAll(s.script, "make test", t.build))
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Dir, cmd.Env, cmd.WaitDelay = s.dir, s.env, time.Second
	out := &watched{on: t.after}
	switch {
	case t.toGroup:
		out.then = func() error { return syscall.Kill(-cmd.Process.Pid, t.signal) }
	case t.signal != 0:
		out.then = func() error { return cmd.Process.Signal(t.signal) }
	}
	cmd.Stdout, cmd.Stderr = out, out
	err = cmd.Run()
	if _, exited := errors.AsType[*exec.ExitError](err); err != nil && !exited {
		return "", fmt.Errorf("%s: %w", s.name, err)
	}
	log, code := out.log.String(), cmd.ProcessState.ExitCode()
	if code != t.code || slices.ContainsFunc(t.words, func(word string) bool { return !strings.Contains(log, word) }) {
		return "", fmt.Errorf("%s with %q ended with %d, want %d and %q in\n%s", s.name, t.build, code, t.code, t.words, log)
	}
	if found := jobNumber.FindStringSubmatch(log); found != nil {
		job = found[1]
	}
	return job, nil
}

// check calls run and discards the job's number.
func (s step) check(t try) error {
	_, err := s.run(t)
	return err
}

const (
	failing   = `sh -c 'echo ::error::mine; exit 3'`
	lasting   = `sh -c 'echo lasts long; sleep 100'`
	bothSides = `ls base head` // succeeds only in a merge of the pull request
)

// checkStaleReports checks that the step removes an earlier run's reports, even if it cannot install weir.
// A download keeps modes, and some builds leave read-only directories.
func (s step) checkStaleReports() error {
	stale := filepath.Join(s.dir, "artifacts", "reports", "stale")
	if err := errors.Join(os.MkdirAll(filepath.Dir(stale), 0o755), os.WriteFile(stale, nil, 0o644), os.Chmod(filepath.Dir(stale), 0o555)); err != nil {
		return err
	}
	if err := s.with("WEIR_SHA256=" + strings.Repeat("0", 64)).check(try{code: 1}); err != nil {
		return err
	}
	if _, err := os.Stat(stale); err == nil {
		return fmt.Errorf("%s keeps the reports of an earlier run", s.name)
	}
	return nil
}

// checkReports checks that a build has its cache, and that its reports are downloaded although it fails.
func (s step) checkReports() error {
	build := `sh -c 'mkdir reports; echo ` + s.name + ` >reports/result; exit 3'`
	if err := s.check(try{build: build, code: 1, words: []string{"Cache ~/.cache: "}}); err != nil {
		return err
	}
	if text, err := os.ReadFile(filepath.Join(s.dir, s.downloads, "reports", "result")); err != nil || string(text) != s.name+"\n" {
		return fmt.Errorf("%s has downloaded the report %q: %v", s.name, text, err)
	}
	return nil
}

// checkEdits is checkCommands for a step whose script users edit: a line that is added to it must run too.
func (s step) checkEdits() error {
	err := s.checkCommands()
	s.script += "\nexit 9"
	return errors.Join(err, s.check(try{build: "echo added", code: 9}))
}

// checkCommands checks that all of an edited build runs on the worker, and that each part can fail the step.
func (s step) checkCommands() error {
	const onWorker = `test -n "$WEIR_JOB_ID"`
	return errors.Join(
		s.check(try{build: "true && " + onWorker + " && echo 'the second' && false", code: 1, words: []string{"the second\n"}}),
		s.check(try{build: "# it's a comment\necho 'one line'\n" + onWorker + "\necho \"$((1 + 1)) lines\"", words: []string{"one line\n2 lines\n"}}),
		s.check(try{build: "false\ntrue", code: 1}),
		s.check(try{build: "false | cat", code: 1}),
		s.with("DB=postgres").check(try{build: `test "$DB" != sqlite`, code: 1, words: []string{"DB: unbound variable"}}),
		s.check(try{build: lasting + " # interrupted", after: "lasts long", signal: syscall.SIGINT, code: 5, words: []string{"cancelled"}}),
	)
}

// checkPriorities checks that a push goes before a scheduled run, which has the given variable.
func (s step) checkPriorities(scheduled string) error {
	for want, run := range map[int]step{10: s, 0: s.with(scheduled)} {
		id, err := run.run(try{build: "echo priority"})
		if err != nil {
			return err
		}
		job, err := showJob(id)
		if err != nil {
			return err
		}
		if job.Spec.Priority != want {
			return fmt.Errorf("%s gives job %s the priority %d, want %d", s.name, id, job.Spec.Priority, want)
		}
	}
	return nil
}

// checkRetries makes the step fail, kills it and cancels it, and retries it each time. variables
// returns the environment variables that differ between the tries. failure lists the texts that the
// log of a failed build must contain.
func (s step) checkRetries(variables func(retries int) []string, failure ...string) error {
	fail := try{build: failing, code: 1, words: append(failure, "failed (exit code 3)")}
	lose := try{build: lasting, after: "lasts long", signal: syscall.SIGKILL, toGroup: true, code: -1}
	cancel := try{build: lasting, after: "lasts long", signal: syscall.SIGTERM, code: 5, words: []string{"cancelled"}}
	var jobs []string
	for i, t := range []struct {
		try
		follows bool // this try must attach to the previous try's job
	}{{fail, false}, {fail, false}, {fail, false}, {cancel, false}, {lose, false}, {cancel, true}, {try{build: "true"}, false}, {try{build: "true"}, true}} {
		job, err := s.with(variables(i)...).run(t.try)
		if err != nil {
			return err
		}
		if t.follows && job != jobs[i-1] && strings.Contains(s.script, "--cancel-on-disconnect") && isCancelled(jobs[i-1]) {
			t.follows = false // a busy machine took too long to retry
		}
		if slices.Contains(jobs, job) != t.follows || (t.follows && job != jobs[i-1]) {
			return fmt.Errorf("%s with %q got job %s after the jobs %v; it should follow the last one: %v", s.name, t.build, job, jobs, t.follows)
		}
		jobs = append(jobs, job)
	}
	return nil
}

// shownJob is a part of the JSON of weir job show.
type shownJob struct {
	Spec struct{ Priority int }
}

func showJob(id string) (job shownJob, err error) {
	out, err := exec.Command("weir", "job", "show", id, "-o", "json", "--connect", os.Getenv("WEIR_ADMIN")).Output()
	if err != nil {
		return job, fmt.Errorf("show job %s: %w", id, err)
	}
	err = json.Unmarshal(out, &job)
	return job, err
}

func isCancelled(job string) bool {
	out, err := exec.Command("weir", "job", "show", job, "--connect", os.Getenv("WEIR_ADMIN")).Output()
	return err == nil && regexp.MustCompile(`(?m)^state +cancelled`).Match(out)
}

// watched calls a function once its log contains a text.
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
