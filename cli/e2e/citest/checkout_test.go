//go:build linux

package citest

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local/weirtest"
)

// checkScript runs a script as a step on GitHub.
func (r *runner) checkScript(script string, wantCode int, wantInLog ...string) string {
	r.Helper()
	env := []string{"GITHUB_ACTIONS=true", "WEIR_CAPABILITY=" + r.Path("ci.cap"), "WEIR=" + weirtest.Program(r.TB),
		"GIT_AUTHOR_NAME=a", "GIT_COMMITTER_NAME=a", "EMAIL=a@localhost"}
	return r.check([]step{{shell: "sh", script: `weir() { "$WEIR" "$@"; }; ` + script, env: env}}, wantCode, wantInLog...)
}

func TestBuildSeesWhatTheRunnerHas(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.commit(map[string]string{".weir.yaml": "pool: " + pool + "\nenv: [A=file, B=file]"})
	checkJobsOfCommit(w.newRunner())
	checkVariables(w.newRunner())
	checkLackedObjects(w.newRunner())

	w.runGit("checkout", "-q", "-b", "release")
	w.commit(map[string]string{"version": "1"})
	w.runGit("checkout", "-q", "-b", "fix")
	w.commit(map[string]string{"fixed": "1"})
	r := w.newRunner()
	r.checkScript("git fetch -q --unshallow", 0)
	const compare = `git fetch -q origin '+refs/heads/*:refs/remotes/origin/*'
		weir run --ci auto --ci-step 1 -- git diff --name-status origin/release...HEAD`
	r.checkScript(compare, 0, "\nA\tfixed\n")
	w.runGit("checkout", "-q", "release")
	w.commit(nil)
	r.checkScript(compare, 0, "this is the old result")
}

func checkJobsOfCommit(r *runner) {
	short := r.commit[:7]
	r.checkScript(`git remote set-url origin https://me:token@example.org/team/app
		weir run --name same -- true; touch new; git add -N new; weir run --name other -- true`, 0)
	if list := r.checkScript("weir jobs --commit "+short, 0, "app@"+short+" ", "same"); strings.Contains(list, "other") {
		r.Errorf("a changed tree counts as its commit:\n%s", list)
	}
	r.checkScript("weir jobs --repo git@example.org:team/app.git", 0, "same", "app@"+short+"+")
	r.checkScript("weir jobs --search "+short, 0, "same", "other")
	r.checkScript("weir job show 2", 0, " https://example.org/team/app\n", r.commit+", with changes")
}

func checkVariables(r *runner) {
	r.checkScript(`export A=mine TOKEN=hidden
		weir run --ci auto --env A --env B --secret TOKEN -- sh -c 'echo "$A ${B-unset} $(tr a-z A-Z <$WEIR_SECRETS/TOKEN)"'`,
		0, "mine unset HIDDEN", "::warning title=weir::--env B")
	if log := r.checkScript("weir run --secret HOME --secret pasted -- true", 2, "--secret number 2"); strings.Contains(log, "pasted") {
		r.Errorf("the error repeats the argument: %s", log)
	}
	r.checkScript("echo 'env: [HOME]' >.weir.yaml; weir run -- true", 2, "cannot pass on your own variables")
	r.checkScript("echo 'secret: [HOME]' >.weir.yaml; weir run -- true", 2, "secret")
}

func checkLackedObjects(r *runner) {
	r.checkScript(`git init -q lib; cd lib; head -c 9000000 /dev/urandom >a
		for i in 1 2 3; do git add a; git commit -qm $i; echo $i >a; done; cd ..; git submodule add ./lib`, 0)
	const hidden = " -- sh -c 'git -C lib cat-file -s HEAD~2:a 2>&-; true'"
	const failure = "the command exited with 0, but git needed files that were not sent"
	const atDesk = "export GITHUB_ACTIONS=; "
	r.checkScript("weir run -- git -C lib cat-file -s HEAD~2:a", 0, "\n9000000\n")
	r.checkScript(atDesk+"weir run --ci github"+hidden, 1, failure, "--git-history all")
	r.checkScript(atDesk+"weir exec"+hidden, 255, failure, "--git-history all")
	r.checkScript(atDesk+"weir exec -- true", 0)
	for range 2 {
		r.checkScript(atDesk+"weir exec --prepare 'git -C lib cat-file -s HEAD~2:a || true' -- true", 255, "did not run: it exited with 0")
	}
	r.checkScript(atDesk+"echo 'git -C lib cat-file -s HEAD~2:a; true' | weir shell", 0, "git needed files")
	r.checkScript(atDesk+"weir run --ci github -- sh -c '! git -C lib cat-file -e "+strings.Repeat("7", 40)+"'", 0, "::warning title=weir::git needed files")
	r.checkScript(atDesk+"weir exec --git-history all -- git -C lib cat-file -s HEAD~2:a", 0, "9000000\n")
	r.checkScript("weir run --git-history all --include-git=false -- true", 2, "needs a .git")
}
