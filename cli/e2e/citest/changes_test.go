//go:build linux

package citest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

const hasSucceeded = "the command itself has succeeded"

// checkSteps runs a script on a new runner. In it, step is weir run, and job runs a script as such a step.
func (w *world) checkSteps(script string, code int, want ...string) string {
	w.Helper()
	const functions = `step() { weir run --ci auto "$@"; }
		job() { step --env GIT_AUTHOR_NAME=a --env GIT_COMMITTER_NAME=a --env EMAIL=a@localhost $FLAGS -- sh -ec "$1"; }; `
	return w.newRunner().checkScript(functions+script, code, want...)
}

// newProject returns a world whose project has two commits, and the tag v1.
func newProject(t *testing.T) *world {
	t.Helper()
	w := newWorld(t)
	w.commit(map[string]string{".weir.yaml": "pool: " + pool, ".gitignore": "*.o\nreport", "gen": "older\n", "other": "old\n", "dir/file": "old\n"})
	w.runGit("tag", "v1")
	w.runGit("push", "-q", w.Path("team/app.git"), "v1")
	w.commit(map[string]string{"gen": "old\n"})
	return w
}

func TestStepLeavesCheckoutAsPlainRunnerDoes(t *testing.T) {
	t.Parallel()
	w := newProject(t)
	const (
		before   = `git fetch -q --no-tags --unshallow; `
		describe = `; echo STATE; git diff-files --name-status; git status --porcelain -uall; git diff; git diff --cached`
	)
	for _, c := range []struct{ onRunner, script string }{
		{"", `echo new >gen; chmod +x other; rm -r dir; ln -s gen dir; mkdir sub; echo new >sub/added; touch a.o; false`},
		{"", `echo new | tee gen added a.o announced; git add gen added; git add -f a.o; git add -N announced; git mv other moved;
			git rm -q --cached dir/file; git update-index --chmod=+x gen`},
		{`echo mine >other; git add other; `, `git stash -q; git checkout -q HEAD~; git checkout -q -; git stash pop -q; echo new >gen`},
		{"", `git checkout -q -b work; git branch base HEAD~; git fetch -q --tags ` + w.repositoryURL() + ` main:fetched;
			git tag gone; git tag -d gone; git clone -q . a.o; git -C a.o tag own; echo new >gen; git gc -q; git branch -D base`},
	} {
		_, want, _ := strings.Cut(w.checkSteps(before+c.onRunner+`sh -ec '`+c.script+`' || echo failed`+describe, 0), "STATE")
		log := w.checkSteps(before+c.onRunner+`job '`+c.script+`' || echo failed`+describe, 0)
		if _, got, _ := strings.Cut(log, "STATE"); got != want || strings.Contains(log, hasSucceeded) {
			t.Errorf("after %s\ngit says on a plain runner:%s\nbut with weir:\n%s", c.script, want, log)
		}
	}
}

func TestStepFailsIfItsWorkIsLost(t *testing.T) {
	t.Parallel()
	w := newProject(t)
	const isClean = `; test -z "$(git status --porcelain)"`
	for script, want := range map[string]string{
		`echo new >gen; git commit -qam new`: `"HEAD" at another commit`,
		`git tag v2`:                         `"refs/tags/v2"`,
		`git checkout -qb side; git commit -qm new --allow-empty; git checkout -q -`: `"refs/heads/side"`,
		`git init -q new; git -C new commit -qm new --allow-empty`:                   `"new/.git"`,
		`echo staged >gen; git add gen; echo old >gen`:                               "other content than these files have, and only files come back: gen",
	} {
		w.checkSteps(`if job '`+script+`'; then exit 9; fi`+isClean, 0, hasSucceeded, want, "--no-write-back")
	}
	w.checkSteps(`FLAGS=--at-most-once job 'git tag v2; echo new >gen'; grep new gen`, 0, "::warning", "refs/tags/v2")
	w.checkSteps(`FLAGS=--no-write-back job 'git tag v2; echo new >gen'`+isClean, 0)

	// The write-back refuses a link that leads out of the checkout. That only counts for a tracked file.
	w.checkSteps(`job 'ln -s /etc added'; FLAGS=--pass-exit-code job 'ln -sf /etc gen'`, 255, "could not be written: gen\n")

	w.RunAsAdmin("pool", "set", pool, "--max-upload-files", "100")
	const tooMany = `job 'touch report; for i in $(seq 101); do touch new$i; done'`
	w.checkSteps(tooMany, 1, hasSucceeded, "--max-upload-files")
	w.checkSteps(`FLAGS='--at-most-once --artifact report' `+tooMany+`; test -e report`, 0, "::warning")
}

func TestStepStoresOnlyItsOwnChanges(t *testing.T) {
	t.Parallel()
	w := newProject(t)
	w.checkSteps(`FLAGS='--cache out' job 'touch gen out/cached a.o; git status'; weir job download 1 ../got`, 4, "job 1 has no artifacts")

	// Job 2 has both artifacts and changes, and job 3 only changes.
	log := w.checkSteps(`FLAGS='--artifact gen --artifact made' job 'echo new | tee made private >gen'; job 'echo newer >gen'
		weir job download 2 ../got; grep new ../got/made ../got/.weir-changes/files/private
		weir job download 3 ../got; grep newer ../got/.weir-changes/files/gen`, 0)
	if strings.Contains(log, "skipped") {
		t.Errorf("an artifact conflicts with the same change:\n%s", log)
	}
	w.checkSteps(`FLAGS='--input 2' job 'test -e made; touch gen made; test ! -e .weir-changes'; test -z "$(git status --porcelain)"
		FLAGS='--input 2' job 'echo old >gen; echo newer >made'; grep newer made; git diff --exit-code
		FLAGS='--input 3' job true`, 4, "job 3 has no artifacts")

	w.RunAsAdmin("client", "add", "ada", "--file", "ada.cap")
	w.RunAsAdmin("client", "share", "ci", "--with", "ada")
	w.checkSteps(`export WEIR_CAPABILITY=`+w.Path("ada.cap")+`; weir job download 2 ../got; test "$(ls -A ../got | xargs)" = "gen made"
		weir job download 3 ../got`, 4, "job 3 has no artifacts")
}

func TestStepWithSecretBringsBackOnlyArtifacts(t *testing.T) {
	t.Parallel()
	w := newProject(t)
	const withSecret = `export TOKEN=0123456789 FLAGS='--secret-env TOKEN'; `
	w.checkSteps(withSecret+`job 'echo $TOKEN >login'; test ! -e login; weir job download 1 ../got`, 4, `so not "login"`, "has no artifacts")
	w.checkSteps(withSecret+`job 'echo new >gen'`, 1, hasSucceeded, "see that: gen\n", "pass --artifact gen\n")
	w.checkSteps(withSecret+`job 'chmod +x gen'`, 1, hasSucceeded, `the mode of "gen"`)
	w.checkSteps(withSecret+`FLAGS="$FLAGS --artifact gen"; job 'echo new >gen'; grep new gen
		job 'git add gen'`, 1, `it has staged "gen"`)
	log := w.checkSteps(withSecret+`FLAGS="$FLAGS --artifact gen --download ../elsewhere" job 'echo new >gen'`, 1, hasSucceeded)
	if strings.Contains(log, "To get the changes back") {
		t.Errorf("the step is told to use --artifact:\n%s", log)
	}

	// The cluster keeps the names of only some changed files.
	files := map[string]string{"z-last": "old"}
	for i := range 149 {
		files[fmt.Sprint("gen", i)] = "old"
	}
	w.commit(files)
	const many = withSecret + `step $FLAGS --artifact 'gen*' -- sh -c 'for f in gen* %s; do echo new >$f; done'`
	w.checkSteps(fmt.Sprintf(many, ""), 0)
	w.checkSteps(fmt.Sprintf(many, "z-last"), 1, "some of 51 files that the worker has not listed")
}

func TestStepsSideBySideAcceptEachOthersFiles(t *testing.T) {
	testenv.Slow(t, "runs many steps")
	t.Parallel()
	w := newProject(t)
	w.checkSteps(`for shard in 1 2 3; do
			(for round in 1 2; do job "for i in \$(seq 100); do echo $shard >made-$shard-$round-\$i; done; echo $shard$round >shared"; done) &
			shards="$shards $!"
		done
		for shard in $shards; do wait $shard; done; test "$(ls made-* | wc -l)" = 600`, 0)
}
