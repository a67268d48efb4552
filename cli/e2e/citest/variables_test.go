//go:build linux

package citest

import (
	"path/filepath"
	"testing"
)

func TestBuildKnowsItsRun(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.commit(map[string]string{".weir.yaml": "pool: " + pool})
	r := w.newRunner()
	event := filepath.Join(r.home, "event.json")
	writeFile(t, event, `{"before": "first-push", "pull_request": {"title": "words", "base": {"sha": "the-base"}}}`)
	r.setVariables("GITHUB_EVENT_PATH="+event, "GITHUB_EVENT_NAME=pull_request", "GITHUB_SHA="+r.commit, "GITHUB_BASE_REF=main", "TOKEN=hidden")
	const show = ` -- sh -c 'echo "<$GITHUB_SHA $GITHUB_BASE_REF $TURBO_SCM_BASE ${GITHUB_ACTIONS-}${GITHUB_EVENT_PATH-}>"'`
	usual := "<" + r.commit + " main the-base >"

	r.checkScript("weir run --ci auto"+show, 0, usual)
	r.checkScript("weir job rerun 1; weir job wait 2; weir logs 2", 0, usual)
	r.checkScript("weir run --ci auto --secret TOKEN"+show, 0, usual)
	r.checkScript("weir run --ci auto --env GITHUB_BASE_REF=own"+show, 0, "<"+r.commit+" own the-base >")
	r.checkScript("weir run --ci auto --dry-run", 0, "  GITHUB_BASE_REF=main\n", "  TURBO_SCM_BASE=the-base\n")
	r.checkScript("weir run"+show, 0, usual, "::group::")
	r.checkScript("weir run --ci none"+show, 0, "<   >")
	r.checkScript("GITHUB_ACTIONS= CI=1 NX_BASE=base weir run -- sh -c 'echo \"<$NX_BASE>\"'", 0, "<>")
	r.checkScript("weir exec"+show, 0, "<   >")

	r.checkScript("weir run --ci auto --ci-step 1"+show, 0, usual)
	r.checkScript("export TURBO_SCM_BASE=other; weir run --ci auto --ci-step 1"+show, 0, "this is the old result")
}

func TestLaterStepRequiresTests(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.commit(map[string]string{".weir.yaml": "pool: " + pool, "show": `echo "<$CTEST_NO_TESTS_ACTION>"`})
	r := w.newRunner()
	r.setVariables("RUNNER_TEMP=" + r.home)
	r.checkScript("weir run --dry-run; weir run --cache out -- sh show", 0, "<>")
	r.checkScript("weir run --cache out -- sh show", 0, "<error>") // it is still the same command for the cache
	r.checkScript("weir run --env CTEST_NO_TESTS_ACTION=ignore -- sh show", 0, "<ignore>")
	r.setVariables("GITHUB_JOB=next")
	r.checkScript("weir run -- sh show", 0, "<>")
	r.checkScript("weir run -- sh show", 0, "<error>")
	r.checkScript("RUNNER_TEMP=$HOME/missing weir run -- sh show", 0, "<error>")
}

func TestCacheNoticesANamedVariable(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.commit(map[string]string{
		".weir.yaml": "pool: " + pool + "\ncache: [out]", ".gitignore": "out",
		"Makefile": "test: out/base\n\t@echo built for $$(cat $<)\nout/base: Makefile\n\techo $(GITHUB_BASE_REF) >$@\n",
	})
	r := w.newRunner()
	step := func(job string, variables ...string) string {
		r.setVariables(append(variables, "GITHUB_JOB="+job)...)
		return "weir run --ci auto -- make test"
	}
	r.checkScript(step("1", "GITHUB_BASE_REF=one"), 0, `GITHUB_BASE_REF, since "Makefile" names it`, "built for one")
	r.checkScript(step("2", "GITHUB_HEAD_REF=unnamed"), 0, "Caches: 0 of")
	r.checkScript(step("3", "GITHUB_BASE_REF=two"), 0, `another value of "GITHUB_BASE_REF"`, "built for two")
	r.checkScript("weir exec --env GITHUB_BASE_REF=desk -- make test", 0, "built for desk")
}

func TestPassExitCode(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.commit(map[string]string{".weir.yaml": "pool: " + pool})
	r := w.newRunner()
	r.checkScript("weir run --ci auto -- sh -c 'exit 3'", 1)
	r.checkScript("weir run --ci auto --pass-exit-code -- sh -c 'exit 3'", 3, "::error")
	for arguments, code := range map[string]int{
		"-- true":                     0,
		"-- sh -c 'exit 42'":          42,
		"-- sh -c 'kill -TERM $$'":    143,
		"-- no-such-program":          127,
		"--timeout 1s -- sleep 1000":  255,
		"--prepare 'exit 3' -- true":  255,
		"--pool no-such-pool -- true": 255,
		"--no-such-flag -- true":      255,
	} {
		r.checkScript("weir exec "+arguments, code)
		r.checkScript("weir run --pass-exit-code "+arguments, code)
	}
	r.checkScript("weir submit --pool "+pool+" --pass-exit-code -- sh -c 'exit 42'", 42)
	r.checkScript("weir run --pass-exit-code --detach -- true", 255, "has no effect with --detach")
}
