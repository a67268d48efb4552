//go:build linux

package citest

import (
	"fmt"
	"testing"
)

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
