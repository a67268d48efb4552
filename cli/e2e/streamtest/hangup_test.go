//go:build linux && !quick

package streamtest

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

func TestWorkOutlastsItsShell(t *testing.T) {
	t.Parallel()
	testenv.Slow(t, "runs a cluster as processes")
	testenv.Need(t, "vim", "vim")
	w := startWorld(t, 1, 2)
	w.runSubtests(map[string]func(*world){
		"commits": commitsAreStored, "commits in submodules": submoduleCommitsAreStored,
		"commits in new repositories": newRepositoriesAreStored, "commits in a worktree": worktreeCommitsAreStored,
		"deletions": deletionsAreListed,
	})
	for _, end := range []struct {
		name           string
		do             func(*world, *terminal)
		keepsWorkspace bool
	}{
		{"closed window", func(w *world, t *terminal) { w.Must(t.keys.Close()) }, true},
		{"escape", func(_ *world, t *terminal) { t.typeAndAwait("\r~.", "disconnected") }, true},
		{"killed client", func(w *world, t *terminal) { w.Must(t.cmd.Process.Kill()) }, true},
		{"cancellation", func(w *world, t *terminal) { w.cancelJob(w.findLastJob()) }, true},
		{"stopped worker", stopWorkerUnderShell, false},
	} {
		w.runSubtests(map[string]func(*world){end.name: func(w *world) {
			shell := w.startBash()
			job := w.findLastJob().Id
			shell.typeAndAwait(fmt.Sprintf("echo %s | tee notes >~/warm; vim -n -u NONE\r", end.name), alternateScreen)
			end.do(w, shell)
			awaitExitCode(shell.cmd)
			next := w.runScript(`weir exec -- sh -c 'cat ~/warm'`)
			if !strings.Contains(next.Err, fmt.Sprintf("weir job download %d DIR", job)) || (end.keepsWorkspace && next.Out != end.name+"\n") {
				w.Errorf("the next command: %+v", next)
			}
			w.expect(fmt.Sprintf(
				`test ! -e notes && weir job download %d $SHARED/%[1]d 2>/dev/null >&2 && cat $SHARED/%[1]d/.weir-changes/files/notes`,
				job), result{Out: end.name + "\n"})
			w.expect(`weir exec -- true`, result{})
		}})
	}
}

func TestWorkOutlastsThePoolsLimits(t *testing.T) {
	t.Parallel()
	w := startWorld(t, 1, 2)
	w.RunAsAdmin("pool", "set", "p", "--max-upload", "100KiB", "--max-upload-files", "45")
	const work = "echo draft >sub/notes; git add sub/notes; git -c user.name=a -c user.email=a@example.org commit -qm notes; " +
		"echo typed >sub/notes; seq 50000 >core; mkdir deps; (cd deps; touch $(seq 50)); echo saved-$?\r"
	for end, answer := range map[string]string{"exit\r": `except "core" and`, "\r~.": "disconnected"} {
		shell := w.startBash()
		job := w.findLastJob().Id
		shell.typeAndAwait(work, "saved-0")
		shell.typeAndAwait(end, answer)
		shell.expectExit(255)
		w.runScript(`weir exec -- true`)
		w.expect(fmt.Sprintf(
			`test ! -e sub/notes && weir job download %d $SHARED/%[1]d 2>/dev/null >&2 && cd $SHARED/%[1]d/.weir-changes && cat files/sub/notes && ls -d git/objects`,
			job),
			result{Out: "typed\ngit/objects\n"})
	}
}

func stopWorkerUnderShell(w *world, t *terminal) {
	w.Must(w.workers["w1"].Signal(syscall.SIGTERM))
	t.typeAndAwait("", "worker w1 is about to stop")
	// Repeat the signal, because signals in quick succession count as one.
	w.WaitUntil("the job to end", func() bool {
		_ = w.workers["w1"].Signal(syscall.SIGTERM) // the worker may have exited
		return w.findLastJob().Outcome != nil
	})
	w.startWorker("w2", 2)
}

func testTimeLimitNotice(w *world) {
	t := w.startOnTerminal(w.Binary, "shell", "--timeout", "4s")
	t.typeAndAwait("", "the shell ends after 4s")
	t.typeAndAwait("", "time limit in 2s")
	t.expectExit(255)
	w.expectOutcome(pb.OutcomeKind_OUTCOME_TIMED_OUT)
}

func commitsAreStored(w *world) {
	const git = "git -c user.name=a -c user.email=a@example.org "
	w = w.inNewTree("echo old >a; git add a; " + git + "commit -qm start")
	script := "git checkout -qb fix; echo committed >a; " + git + "commit -qam fix; git checkout -q -; echo stashed >a; " + git + "stash -q"
	w.expect("echo '"+script+"' | weir shell", result{Err: "commits and stashes do not come back; weir job download"})
	w.expect(fmt.Sprintf(`saved=$SHARED/%d; weir job download %[1]d $saved 2>/dev/null >&2 && cd $saved/.weir-changes/git &&
		stash=$(cat refs/stash) fix=$(cat refs/heads/fix) && cd $OLDPWD &&
		cp -Rn $saved/.weir-changes/git/objects "$(git rev-parse --git-common-dir)" && cat a && git show $fix:a && git stash apply -q $stash && cat a`,
		w.findLastJob().Id), result{Out: "old\ncommitted\nstashed\n"})

	w.expect("echo 'echo packed >a; "+git+"stash -q; git gc -q' | weir shell", result{Err: "commits and stashes do not come back; weir job download"})
	w.expect(fmt.Sprintf(`saved=$SHARED/%d; weir job download %[1]d $saved 2>/dev/null >&2 && cp -Rn $saved/.weir-changes/git/objects .git &&
		git show $(cut -d' ' -f2 $saved/.weir-changes/git/logs/refs/stash):a && git fsck --no-dangling`, w.findLastJob().Id), result{Out: "packed\n"})
}

func submoduleCommitsAreStored(w *world) {
	const git = "git -c user.name=a -c user.email=a@example.org -c protocol.file.allow=always "
	w = w.inNewTree("git init -q ../lib; (cd ../lib; echo old >a; git add a; " + git + "commit -qm start); " +
		git + "submodule -q add ../lib vendor/lib; " + git + "commit -qm start")
	for _, c := range []struct{ script, dir, ref string }{
		{"cd vendor/lib; echo stashed >a; " + git + "stash -q", "vendor/lib.git", "refs/stash"},
		{git + "submodule -q add $PWD/vendor/lib added; cd added; git checkout -qb fix; echo cloned >a; " + git + "commit -qam fix", "added", "refs/heads/fix"},
	} {
		dir := ".weir-changes/git/modules/" + c.dir
		w.expect("echo '"+c.script+"' | weir shell", result{Err: dir})
		w.expect(fmt.Sprintf(`weir job download %d $SHARED/%[1]d 2>/dev/null >&2 && saved=$SHARED/%[1]d/%s && cd vendor/lib &&
			cp -Rn $saved/objects "$(git rev-parse --git-common-dir)" && git diff --name-only $(cat $saved/%s)`,
			w.findLastJob().Id, dir, c.ref), result{Out: "a\n"})
	}
}

func newRepositoriesAreStored(w *world) {
	const git = "git -c user.name=a -c user.email=a@example.org "
	w = w.inNewTree("touch a")
	for _, c := range []struct{ script, dir, log string }{
		{"git init -q made; cd made; git checkout -qb fix; echo 1 >a; git add a; " + git + "commit -qm one", "made", "one\n"},
		{"cd made; echo 2 >a; " + git + "commit -qam two", "made", "two\none\n"},
		{"git clone -q file://$PWD/made cloned; cd cloned; echo 3 >a; " + git + "commit -qam three", "cloned", "three\ntwo\none\n"},
	} {
		dir := ".weir-changes/git/modules/" + c.dir + ".git"
		w.expect("echo '"+c.script+"' | weir shell", result{Err: dir})
		w.expect(fmt.Sprintf(`weir job download %d $SHARED/%[1]d 2>/dev/null >&2 && cd $SHARED/%[1]d && git init -q &&
			cp -Rn %s/objects .git && git log --format=%%s $(cat %[2]s/refs/heads/fix)`, w.findLastJob().Id, dir), result{Out: c.log})
	}
	w.expect(`echo 'git clone -q made unchanged' | weir shell 2>&1 | grep -c commits || true`, result{Out: "0\n"})
}

func worktreeCommitsAreStored(w *world) {
	const git = "git -c user.name=a -c user.email=a@example.org "
	w = w.inNewTree("touch a; git add a; " + git + "commit -qm start")
	w.expect("echo 'git worktree add -q --detach $TMPDIR/try; cd $TMPDIR/try; echo new >a; "+git+"commit -qam try' | weir shell",
		result{Err: ".weir-changes/git"})
	w.expect(fmt.Sprintf(`weir job download %d $SHARED/%[1]d 2>/dev/null >&2 && saved=$SHARED/%[1]d/.weir-changes/git &&
		cp -Rn $saved/objects .git && git show $(cat $saved/worktrees/try/HEAD):a`, w.findLastJob().Id), result{Out: "new\n"})
}

func deletionsAreListed(w *world) {
	w = w.inNewTree(`mkdir dir; touch a b dir/c $'two\nlines'`)
	for line, want := range map[string]string{"rm -r dir two*": "dir/c\n\"two\\nlines\"\n", "mv a new; rm b; mkdir b": "a\nb\n"} {
		shell := w.startBash()
		job := w.findLastJob()
		shell.typeAndAwait(line+"; echo done-$?\r", "done-0")
		w.cancelJob(job)
		awaitExitCode(shell.cmd)
		w.expect("weir exec -- true", result{Err: "lists them in DIR/.weir-changes/deleted"})
		w.expect(fmt.Sprintf("weir job download %d $SHARED/%[1]d 2>/dev/null >&2 && cat $SHARED/%[1]d/.weir-changes/deleted", job.Id), result{Out: want})
	}
}
