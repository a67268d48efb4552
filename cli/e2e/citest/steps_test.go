//go:build linux

package citest

import (
	"fmt"
	"strings"
	"testing"
)

func TestStepFailsIfTrackedChangesDoNotComeBack(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.commit(map[string]string{
		".weir.yaml": "pool: " + pool + "\nartifact: [report]", ".gitignore": "*.o\nreport", "gen": "old", "other": "old",
	})
	const hasSucceeded = "the command itself has succeeded"
	check := func(script string, code int, want ...string) string {
		t.Helper()
		return w.newRunner().checkScript(`step() { weir run --ci auto "$@"; }; `+script, code, want...)
	}

	check(`step -- sh -c 'echo new >gen'`, 1, hasSucceeded, "see that: gen\n", "::"+hasSucceeded, "--no-write-back", "pass --artifact report --artifact gen\n")
	check(`weir job wait 1`, 0)
	check(`step --artifact report --artifact gen -- sh -c 'echo new >gen'; grep new gen`, 0)
	check(`step --no-write-back -- sh -c 'echo new >gen'; grep old gen`, 0)
	check(`step --pass-exit-code -- sh -c 'echo new >gen'`, 255)
	check(`step --at-most-once -- sh -c 'echo new >gen'`, 0, "::warning", "see that: gen")
	check(`weir job wait "$(step --detach -- sh -c 'echo new >gen')"`, 0)
	check(`weir run --ci none -- sh -c 'echo new >gen'`, 0)

	for _, script := range []string{
		`step --artifact gen -- rm gen`,
		`step --artifact gen --download ../elsewhere -- sh -c 'echo new >gen'`,
		`step --artifact '!gen' --artifact . -- sh -c 'echo new >gen'`,
	} {
		if log := check(script, 1, hasSucceeded); strings.Contains(log, "To get the changes back") {
			t.Errorf("%s is told to use --artifact:\n%s", script, log)
		}
	}

	// Neither times, modes, new files nor untracked files fail the step.
	log := check(`echo old >mine; step --include mine --cache out -- sh -c \
		'touch gen; chmod +x other; cp gen same; mv same gen; echo new >mine; touch added a.o report out/cached'`,
		0, `do not come back: "added"`+"\n", "untracked files do not come back: mine\n")
	if strings.Contains(log, hasSucceeded) {
		t.Errorf("the step has found changes:\n%s", log)
	}

	const withInput = `first=$(step --detach --artifact gen --artifact made -- sh -c 'echo new | tee made >gen'); weir job wait "$first"; step --input "$first" `
	if log := check(withInput+"-- true", 0); strings.Contains(log, "do not come back") {
		t.Errorf("an input counts as a change:\n%s", log)
	}
	check(withInput+"-- sh -c 'echo newer >gen'", 1, "see that: gen\n")
}

// The cluster keeps the names of only some changed files.
func TestStepWithManyChangedFiles(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	files := map[string]string{".weir.yaml": "pool: " + pool, "z-last": "old"}
	for i := range 150 {
		files[fmt.Sprint("gen", i)] = "old"
	}
	w.commit(files)
	const step = `weir run --ci auto --artifact 'gen*' -- sh -c 'for f in gen* %s; do echo new >$f; done'`
	w.newRunner().checkScript(fmt.Sprintf(step, ""), 0)
	w.newRunner().checkScript(fmt.Sprintf(step, "z-last"), 1, "some of 51 files that the worker has not listed")
}

func TestCacheInCheckoutServesOneCommandOfCIJob(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.commit(map[string]string{".weir.yaml": "pool: " + pool + "\ncache: [build, ~/.cache]", ".gitignore": "build"})
	const (
		refusal = "so it has not started"
		build   = `-- sh -c 'test -e build/app || echo program >build/app'`
		onMain  = "GITHUB_EVENT_NAME=push GITHUB_REF=refs/heads/main"
		inQueue = "GITHUB_EVENT_NAME=merge_group GITHUB_REF=refs/heads/gh-readonly-queue/main/pr-1"
	)
	// check runs one CI job on a new runner.
	check := func(event, script string, code int, want ...string) {
		t.Helper()
		w.newRunner().checkScript(fmt.Sprintf(`export RUNNER_TEMP=$HOME %s; step() { weir run --ci auto --cache-branch main "$@"; }; %s`,
			event, script), code, want...)
	}

	check(inQueue, `step `+build+`; step -- cat build/app`, 2, refusal, "job 1, builds into the cache build", "--artifact build", "--cache-key")
	check(onMain, `step -- sh -c 'touch ~/.cache/linted'; step `+build+`; step `+build, 0)
	for _, event := range []string{onMain, inQueue} { // from now on, the build finds everything built
		check(event, `step `+build+`; step -- cat build/app`, 2, refusal)
		check(event, `step `+build+`; step --env A=b `+build, 2, refusal)
		check(event, `step -- true; step -- false || true; step `+build, 0)
	}
	check(onMain, `step `+build+`; step --cache-key own -- true; step --cache '~/.cache' -- true`, 0)

	const detached = `first=$(step --detach --artifact %s ` + build + `); weir job wait "$first"; step --input "$first" -- cat build/app`
	check(inQueue, fmt.Sprintf(detached, "build"), 0, "program\n")
	check(inQueue, fmt.Sprintf(detached, "build/app"), 2, refusal)

	// The first step's artifact has main's program from the cache. It must not replace the second step's.
	const threeSteps = `a=$(step --detach --artifact build -- touch build/configured); weir job wait "$a"
		b=$(step --detach --artifact build --input "$a" -- sh -c 'echo changed >build/app'); weir job wait "$b"
		step %s -- cat build/app`
	check(inQueue, fmt.Sprintf(threeSteps, `--input "$b"`), 0, "changed\n")
	check(inQueue, fmt.Sprintf(threeSteps, `--input "$a" --input "$b"`), 0, "changed\n")
	check(inQueue, fmt.Sprintf(threeSteps, `--input "$b" --input "$a"`), 2, refusal, "the last --input")
	check(inQueue, fmt.Sprintf(threeSteps, `--input "$a"`), 2, refusal)
	check(onMain, `first=$(step --detach -- sh -c 'touch build/slow; sleep 600'); step --detach -- true; weir job cancel "$first"`, 0)

	// On a kept runner, another CI job has the same checkout.
	const onGitLab = "GITHUB_ACTIONS= GITLAB_CI=true CI_COMMIT_BRANCH=main"
	check(onGitLab, `export CI_JOB_ID=1; step `+build+`; export CI_JOB_ID=2; step -- true`, 0)
	check(onGitLab, `export CI_JOB_ID=1; step `+build+`; step -- true`, 2, refusal)
	check(onGitLab, `mkdir ../tmp; export CI_JOB_ID=1 TMPDIR=$HOME/tmp XDG_CACHE_HOME=$PWD/.weir.yaml; step `+build+`; step -- true`, 2, refusal)
}
