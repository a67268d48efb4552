//go:build linux

package citest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/testenv"
)

// These tests are about the workspace that the steps of one CI job share.

// runCIJob runs a script as a new CI job of GitHub, for a push of the runner's commit. Its function step is weir exec, and
// same fails unless two texts are equal.
func (r *runner) runCIJob(script string, wantCode int, wantInLog ...string) string {
	r.Helper()
	writeFile(r.TB, r.home+"/push.json", `{"repository": {"default_branch": "main"}}`)
	const prelude = `export RUNNER_TEMP=$(mktemp -d "$HOME/temp.XXXX") GITHUB_EVENT_PATH=$HOME/push.json GITHUB_EVENT_NAME=push
		export GITHUB_REF=refs/heads/%s GITHUB_SHA=%s GITHUB_WORKFLOW=ci GITHUB_JOB=test GITHUB_RUN_ID=1 TOKEN=swordfish-0123
		step() { weir exec "$@"; }
		same() { test "$1" = "$2" || { echo "got '$1', want '$2'"; exit 99; }; }
		%s`
	return r.checkScript(fmt.Sprintf(prelude, r.branch, r.commit, script), wantCode, wantInLog...)
}

const notStarted = "this step has not started"

func TestStepsShareAWorkspace(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.commit(map[string]string{".weir.yaml": "pool: " + pool, ".gitignore": "out", "version": "1\n", "dir/a": "a\n", "dir/b": "b\n"})
	w.runGit("push", "-q", w.Path("team/app.git"), "HEAD:refs/heads/other")

	kept := w.newRunner()
	kept.runCIJob(`step -- sh -c 'echo $CI $GITHUB_REF | tee ~/home >out'; same "$(step -- sh -c 'cat out ~/home' | uniq)" 'true refs/heads/main'
		step --ci none -- test ! -e out; step -- test -e out
		step -- sh -c 'echo 2 >out; exit 3' || same $? 3; same "$(step -- cat out)" 2
		step --fresh -- sh -c '! test -e out && echo 3 >out'; same "$(step -- cat out)" 3
		weir jobs -n 1`, 0, "ci / test")
	kept.runCIJob(`step -- test ! -e out`, 0)

	// A change that has not come back stays, until the runner changes that file.
	w.newRunner().runCIJob(`step --no-write-back -- sh -c 'echo 2 >version; echo new >new; rm -r dir; echo file >dir'
		step -- sh -c 'echo own >own'; same "$(git status --porcelain)" '?? own'
		same "$(step -- cat version new dir | xargs)" '2 new file'
		echo 3 >version; echo edited >dir/a
		same "$(step -- sh -c 'cat version new; ls dir' | xargs)" '3 new a'
		step -- sh -c 'echo 4 >version'; git checkout version; same "$(step -- cat version)" 1`, 0)
	w.newRunner().runCIJob(`step --secret-env TOKEN -- sh -c 'echo $TOKEN | rev >login'; step -- sh -c 'echo more >>login'
		same "$(step -- sh -c 'wc -l <login')" 2; test ! -e login
		for job in $(weir jobs -n 3 | grep -o '^[0-9]*'); do weir job download $job ../stored || true; done; grep -rs hsifdrows . ../stored && exit 98
		step --no-write-back --secret-env TOKEN -- sh -c 'echo $TOKEN >version'; step -- git checkout version
		step --secret-env TOKEN --artifact version -- sh -c 'echo 3 >version'; same "$(cat version)" 3
		step --secret-env TOKEN --artifact dir/a --download ../elsewhere -- sh -c 'echo 3 >dir/a' && exit 98
		step --secret-env TOKEN -- sh -c 'echo 2 >version'`, 255, "into the checkout: dir/a", `has changed the tracked "version"`)

	// So do the index and the refs.
	w.newRunner().runCIJob(`step --no-write-back -- sh -c "echo 2 >version; git add version; git fetch -q `+w.repositoryURL()+` other:refs/remotes/origin/other"
		same "$(step -- git diff --cached --name-only)" version; git diff --cached --exit-code; step -- sh -c 'touch version; git status'
		step -- git rev-parse -q --verify origin/other
		echo b2 >dir/b; git add dir/b; same "$(step -- git diff --cached --name-only)" dir/b; step -- git rev-parse -q --verify origin/other
		git tag mine; step -- sh -c 'git rev-parse -q --verify mine && ! git rev-parse -q --verify origin/other'`, 0)
	w.newRunner().runCIJob(`step -- sh -c 'echo 2 >version; git add version'; same "$(git diff --cached --name-only)" version
		git reset -q; same "$(step -- git diff --cached --name-only)" ''
		step -- sh -c 'git checkout -qb work; echo 3 >version'; same "$(cat version)" 3; same "$(step -- git branch --show-current)" work
		step -- git -c user.name=a -c user.email=a@localhost tag v1`, 255, "v1")

	// With a secret, only an input without bytes works.
	w.newRunner().runCIJob(`: | step --secret-env TOKEN -- cat
		mkfifo ../silent; exec 3<>../silent; step --secret-env TOKEN -- true <&3
		{ until test -e ../started; do sleep 0.1; done; echo late; } | step --secret-env TOKEN -- sh -c 'echo started; cat; echo went on' |
			while read line; do same "$line" started; touch ../started; done
		echo early | step --secret-env TOKEN -- cat`, 255, "a job with secrets gets no input")

	w.newRunner().runCIJob(`step --artifact out -- sh -c 'echo unsigned >out'; echo signed >out; step -- cat out && exit 98
		same "$(step --include out -- cat out)" signed`, 0, "the runner has changed out")
	w.newRunner().runCIJob(`for i in 1 2 3; do step -- sh -c "echo $i >>out" & done; wait; same "$(step -- sort out | xargs)" '1 2 3'`, 0)
}

// The files of a checkout are sent with one time. What the runner does to one of them must not change the time of the others.
func TestRunnersChangeLeavesOtherFilesAlone(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.commit(map[string]string{
		".weir.yaml": "pool: " + pool, ".gitignore": "out", "version": "1\n", "source": "\n", "last": "\n",
		"Makefile": "out: source\n\t@echo made; touch out\n",
	})
	const slowCheckout = `git ls-files | xargs touch -d '1 minute ago'; touch -d '50 seconds ago' last; git status`
	for _, change := range []string{
		"echo edited >last",
		"rm last",
		"echo new >new; git add new",
		"step -- sh -c 'echo new >new; git add new'",
	} {
		w.newRunner().runCIJob(slowCheckout+`
			same "$(step -- make -s)" made
			step --no-write-back -- sh -c 'echo 2 >version'
			`+change+`
			same "$(step -- cat version)" 2; same "$(step -- make -s)" ''`, 0)
	}
	w.newRunner().runCIJob(slowCheckout+`
		step -- true; step --fresh --no-write-back -- sh -c 'echo 2 >version'
		echo new >new; git add new; same "$(step -- cat version)" 2`, 0)

	// A file that only a later step sends keeps its own time, also if that is between those of the checkout.
	w.newRunner().runCIJob(slowCheckout+`
		touch -d '30 seconds ago' source; git status; touch -d '40 seconds ago' out
		step -- true; same "$(step --include out -- make -s)" made`, 0)
}

func TestLaterStepRunsWithTheEarlierFilesOrNotAtAll(t *testing.T) {
	t.Parallel()
	w := newWorldWithoutWorker(t, local.Config{Nodes: 1})
	w.startWorker("w1")
	w.startWorker("w2")
	w.commit(map[string]string{".weir.yaml": "pool: " + pool + "\ncache: [build]", ".gitignore": "build"})
	const build = `-- sh -c 'echo program >build/app'`

	w.newRunner().runCIJob(`step --label name=w2 `+build+`
		busy=$(weir submit --pool linux --detach --label name=w2 -- sleep 600)
		until weir job show "$busy" | grep -q running; do sleep 0.1; done
		step -- cat build/app >../said &
		until weir job explain $((busy + 1)) | grep 'opens a directory on worker "w2"'; do sleep 0.1; done
		weir job cancel "$busy"; wait $!; same "$(cat ../said)" program
		step --label name=w1 -- echo ran`, 255, `worker "w2", which lacks a label`)
	w.newRunner().runCIJob(`step `+build+`; step --image busybox -- echo ran`, 255, notStarted, "--fresh")
	w.newRunner().runCIJob(`step `+build+`; weir cache clear --pool linux; step -- echo ran`, 255, "the command did not start", "lacks the files of the earlier steps")

	// A cache in the checkout does not carry outputs between the workspace and weir run.
	const offer = "Write weir exec in all steps"
	w.newRunner().runCIJob(`step `+build+`; weir run -- cat build/app`, 2, offer)
	w.newRunner().runCIJob(`weir run `+build+`; step -- cat build/app`, 255, offer)
	w.newRunner().runCIJob(`step -- true; weir run `+build+`; step --cache '~/other' -- cat build/app`, 255, offer)
	w.newRunner().runCIJob(`weir run `+build+`; step --fresh -- true; step -- test ! -e build/app`, 0)
}

func TestStepsFillTheCaches(t *testing.T) {
	t.Parallel()
	testenv.NeedRoot(t)
	w := newWorldWithoutWorker(t, local.Config{Nodes: 1})
	w.StartHostWorker(nil, "w1", w.Path("worker.cap"), "--pool", pool, "--job-paths", "same")
	w.WaitForWorker(pool, "w1")
	w.commit(map[string]string{
		".weir.yaml": "pool: " + pool + "\ncache: [build]", ".gitignore": "build\n.env", "a.in": "a\n", "b.in": "b\n",
		"Makefile": "all: build/a build/b\nbuild/%: %.in\n\t@echo made $*; { cat $<; echo $(FLAG); } >$@\n" +
			"build/stamp:  a.in\n\t@echo made stamp; git rev-parse HEAD >$@\n",
	})
	expectMade := func(script, want string, wantInLog ...string) {
		t.Helper()
		var made []string
		for line := range strings.Lines(w.newRunner().runCIJob(script, 0, wantInLog...)) {
			if name, isMade := strings.CutPrefix(line, "made "); isMade {
				made = append(made, strings.TrimSpace(name))
			}
		}
		if got := strings.Join(made, " "); got != want {
			t.Errorf("%s\nhas made %q, want %q", script, got, want)
		}
	}
	const workflow = `step -- mkdir -p build; step -- make; step -- cat build/a`
	expectMade(workflow, "a b")
	expectMade(workflow, "")
	w.commit(map[string]string{"a.in": "new\n"})
	expectMade(workflow, "a", "new\n")
	expectMade(`step --fresh -- mkdir -p build; step -- make FLAG=fresh`, "a b")
	expectMade(workflow, "")

	w.runGit("checkout", "-q", "-b", "topic")
	w.commit(map[string]string{"b.in": "topic\n"})
	expectMade(workflow, "b")
	expectMade(workflow, "")
	w.runGit("checkout", "-q", "main")
	expectMade(workflow, "")

	const withFlag = `step -- mkdir -p build; step -- make FLAG=x; step -- grep x build/a`
	expectMade(withFlag, "a b", "another command at this step")
	expectMade(withFlag, "")
	expectMade(`weir run -- sh -c 'mkdir -p build; make'`, "a b")

	// Nothing goes back after a failure or a secret. An output with the commit's hash is made again.
	expectMade(`step -- sh -c 'touch build/half; false' || true; step -- touch build/later`, "")
	expectMade(`step --secret-env TOKEN -- sh -c 'echo $TOKEN >.env'; step -- cp .env build/config
		weir logs "$(weir jobs -n 1 | awk 'NR == 2 { print $1 }')"`, "", "not kept, since an earlier step had a secret")
	expectMade(`step -- sh -c '! ls build/half && ! ls build/later && ! ls build/config' 2>/dev/null`, "")
	const stamps = `step --cache-key stamps -- make build/stamp; step --cache-key stamps -- make`
	expectMade(stamps, "stamp a b")
	w.commit(nil)
	expectMade(stamps, "stamp")
}

func TestExamplesOfThreeSteps(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.commit(map[string]string{
		".gitignore": "deps\napp\nreports", "Makefile": "deps:\n\techo library >deps\nall:\n\tcp deps app\ntest:\n\t@echo tested with $$(cat app)\n",
	})
	r := w.newRunner()
	r.check(r.listExampleSteps("github-steps.yml", "build"), 0, "tested with library")
	r = w.newRunner()
	r.setVariables("CI_JOB_ID=1")
	r.check(r.listGitLabExample("gitlab-steps.yml"), 0, "tested with library")
}
