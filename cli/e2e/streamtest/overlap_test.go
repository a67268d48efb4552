//go:build linux && !quick

package streamtest

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

// In these tests, plain commands of one tree overlap. git ignores out.
func TestOverlappingCommands(t *testing.T) {
	t.Parallel()
	startWorld(t, 1, 3).runSubtests(map[string]func(*world){
		"joins":         commandJoinsAPlainOne,
		"simultaneous":  simultaneousCommandsShare,
		"prepare":       duePrepareReplacesTheWorkspace,
		"git":           stagingCommandIsNotJoined,
		"moved HEAD":    anothersCommitFailsACommand,
		"history":       lackFailsOnlyTheAsker,
		"spare":         buildInTheSpareDropsTheWorkspace,
		"queued":        queuedCommandIsPassed,
		"unread output": unreadOutputDelaysNobody,
	})
}

const ignoreOut = "echo out >.gitignore; echo 1 >a"

// expectFailure closes the command's input. weir must exit with 255, and say text.
func (s *pipedShell) expectFailure(text string) {
	s.w.Helper()
	s.w.Must(s.lines.Close())
	if code := awaitExitCode(s.cmd); code != 255 || !strings.Contains(s.errs.String(), text) {
		s.w.Errorf("exit code %d and %q, want a failure with %q", code, &s.errs, text)
	}
}

func commandJoinsAPlainOne(w *world) {
	w = w.inNewTree(ignoreOut)
	first := w.startWaiter("cp a out")
	w.expect("echo 2 >a; weir exec -- sh -c 'cat out; cp a out; echo 1 >b'; cat b", result{Out: "1\n1\n", Err: "made b"})
	first.expectLine("cat a", "2\n")
	second := w.startWaiter("true")
	first.expectLine("echo 2 >b", "")
	first.expectEnd("changed b;")
	w.expect("cat b", result{Out: "2\n"})
	second.expectEnd()
	w.expect("weir exec -- cat out", result{Out: "2\n"})
}

func simultaneousCommandsShare(w *world) {
	w = w.inNewTree(ignoreOut + "; weir exec -- touch out")
	w.expect(`for i in 1 2 3 4; do { weir exec -- sh -c "echo $i >>out; echo $i >f$i" && test -e f$i || echo failed; } & done 2>$SHARED/said
		wait; weir exec -- sort out | weir exec -- cat; grep -v 'weir: \(made\|changed\|warning: the worker differs\|the command waits\)' $SHARED/said; true`,
		result{Out: "1\n2\n3\n4\n"})
}

func duePrepareReplacesTheWorkspace(w *world) {
	w = w.inNewTree(ignoreOut + "; mkdir src; echo 1 >src/b; echo 'prepare: cp a out' >.weir.yaml")
	first := w.startWaiter("true")
	w.expect("echo 2 >src/b; weir exec -- cat out src/b", result{Out: "1\n2\n"})
	w.expect("echo 2 >a; weir exec -- cat out", result{Out: "2\n", Err: "its prepare has to run again"})
	first.expectLine("cat a", "1\n")
	w.expect("weir exec -- cat out", result{Out: "2\n"})
	first.expectEndWith()
	w.expect("weir exec -- cat out", result{Out: "2\n"})
}

func stagingCommandIsNotJoined(w *world) {
	w = w.inNewTree(ignoreOut + commitAll)
	first := w.startWaiter("echo 2 >a; git add a")
	w.expect("weir exec -- sh -c 'git diff --cached --name-only; echo new >out'", result{Err: `git there differs from yours in what is staged of "a"`})
	first.expectEndWith("changed a;")
	w.expect("weir exec -- cat out a", result{Out: "new\n2\n"})
}

func anothersCommitFailsACommand(w *world) {
	w = w.inNewTree(ignoreOut + commitAll)
	formatter := w.startWaiter("echo 2 >a")
	w.expect("weir exec -- git -c user.name=a -c user.email=a@localhost commit -q --allow-empty -m two", result{Err: "differs"})
	formatter.expectFailure(`the changes to "a" do not come back`)
}

func lackFailsOnlyTheAsker(w *world) {
	w = w.inNewTree("head -c 9000000 /dev/urandom >a; echo old >b" + commitAll +
		"; for i in 1 2 3; do echo $i | tee a >b" + commitAll + "; done; git update-ref refs/remotes/origin/main HEAD")
	const ask = `sh -c 'git show HEAD~3:b 2>/dev/null; true'`
	test := w.startWaiter("true")
	w.expect("weir exec -- "+ask, result{Code: 255, Err: "the command exited with 0, but git needed"})
	test.expectEnd()

	// Without its variables, the git could be either command's.
	test = w.startWaiter("true")
	w.expect("weir exec -- env -u WEIR_JOB_ID "+ask, result{Code: 255, Err: "git needed"})
	test.expectFailure("git needed")
}

func buildInTheSpareDropsTheWorkspace(w *world) {
	w = w.inNewTree(ignoreOut)
	const aside = "weir exec --no-write-back "
	w.startWaiter("echo old >out")
	w.expect(aside+"--prepare 'touch out' -- touch a b", result{Err: jobkind.NotSharedNotice})
	w.expect("weir exec -- cat out", result{Out: "old\n"})
	w.expect(aside+"-- sh -c 'echo new >out'", result{Err: jobkind.NotSharedNotice})
	w.expect("weir exec -- test ! -e out", result{Err: jobkind.EmptyWorkspaceNotice})

	// Nobody knows what a command has written whose client was killed.
	w.startWaiter("echo old >out")
	killed, _ := w.startSleeper("echo new >out", "--no-write-back")
	job := w.findLastJob()
	w.Must(killed.Process.Kill())
	awaitExitCode(killed)
	w.cancelJob(job)
	w.expect("weir exec -- test ! -e out", result{Err: jobkind.EmptyWorkspaceNotice})
}

func queuedCommandIsPassed(w *world) {
	w = w.inNewTree(ignoreOut + "; weir exec -- cp a out")
	queued := w.command(w.Binary, "exec", "--label", "gpu=yes", "--", "sh", "-c", "echo late >out")
	w.Must(queued.Start())
	w.WaitUntil("the job", func() bool { return w.findLastJob().State == pb.JobState_JOB_STATE_QUEUED })
	w.expect("weir exec -- cat out", result{Out: "1\n"})
	w.startWorker("gpu", 1, "--label", "gpu=yes")
	if code := awaitExitCode(queued); code != 0 {
		w.Errorf("the queued command exits with %d", code)
	}
	w.RunAsAdmin("worker", "pause", "p", "gpu")
	w.expect("weir exec -- test ! -e out", result{Err: "its own has missed a command"})
}

// The first command ends before anybody reads its output.
func unreadOutputDelaysNobody(w *world) {
	w = w.inNewTree(ignoreOut)
	w.expect(`weir exec -- sh -c "cp a out; head -c 200000 /dev/zero; touch $SHARED/ended" |
		{ until [ -e $SHARED/ended ]; do sleep 0.05; done; weir exec -- sh -c 'wc -c; cat out'; }`, result{Out: "200000\n1\n"})
}

func TestSuspendedClientIsPassed(t *testing.T) {
	t.Parallel()
	w := startWorld(t, 1, 2).inNewTree(ignoreOut)
	holder := w.command(w.Binary, "exec", "--prepare", fmt.Sprintf("touch %[1]s/began; until [ -e %[1]s/go ]; do sleep 0.05; done", w.shared),
		"--", "sh", "-c", "echo older >out")
	w.Must(holder.Start())
	w.WaitUntil("prepare", func() bool { return isPresent(w.shared + "/began") })
	w.Must(holder.Process.Signal(syscall.SIGSTOP))
	w.expect("weir exec -- cp a out 2>/dev/null; touch $SHARED/go", result{})
	w.Must(holder.Process.Signal(syscall.SIGCONT))
	if code := awaitExitCode(holder); code != 0 {
		t.Errorf("the resumed command exits with %d", code)
	}
	w.expect("weir exec -- cat out", result{Out: "older\n"}) // that command has started last
}

func TestHooksBesideOtherCommands(t *testing.T) {
	t.Parallel()
	const hook = "GIT_INDEX_FILE=.git/index weir exec -- "
	startHook := func(w *world, script string) *pipedShell {
		s := w.startPiped(w.command("sh", "-c", "GIT_INDEX_FILE=.git/index exec weir exec sh"))
		s.expectLine(script, "")
		return s
	}
	startWorld(t, 1, 3).runSubtests(map[string]func(*world){
		"fails beside a watcher's changes": func(w *world) {
			w = w.inNewTree(ignoreOut + commitAll)
			watcher := w.startLiveShell()
			job := w.findLastJob().Id
			w.expect(hook+"true", result{})
			watcher.expectLine("touch generated", "")
			w.expect(hook+"test -e generated", result{Code: 255, Err: fmt.Sprintf(`"generated", and a hook must check your own files: end job %d`, job)})
			w.expect("weir exec -- test -e generated", result{Err: differenceNotice})
			watcher.expectEnd("made generated")
		},
		"moves aside from a test's changes": func(w *world) {
			w = w.inNewTree(ignoreOut + commitAll)
			test := w.startWaiter("echo main >out; touch coverage")
			first := startHook(w, "test ! -e coverage && echo spare >out")
			w.expect(hook+"cat out", result{Out: "spare\n", Err: `a hook must not see another command's changes to "coverage"`})
			first.expectEndWith()
			test.expectEnd("made coverage")
			w.expect("weir exec -- cat out", result{Out: "main\n"})
		},
		"joins another hook's changes": func(w *world) {
			w = w.inNewTree(ignoreOut + commitAll)
			first := startHook(w, "echo 2 | tee a >out")
			w.expect(hook+"cat out", result{Out: "2\n"})
			first.expectEnd("changed a;")
		},
		"fails if a shell takes its index back": func(w *world) {
			w = w.inNewTree(ignoreOut + commitAll + "; echo 2 >a; git add a")
			s := w.startPipedShell("shell")
			job := w.findLastJob().Id
			s.expectLine("git reset -q", "")
			s.awaitPrompt()
			check := startHook(w, "true")
			s.expectLine("true", "")
			check.expectFailure(fmt.Sprintf("end job %d or leave it at its prompt", job))
		},
	})
}
