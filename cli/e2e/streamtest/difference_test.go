//go:build linux && !quick

package streamtest

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

const asSomebody = "git -c user.name=a -c user.email=a@example.org "

func TestDifferences(t *testing.T) {
	t.Parallel()
	startWorld(t, 1, 2).runSubtests(map[string]func(*world){
		"stash":             stashIsNamedAtEachLine,
		"stash and git add": gitAddDuringStashUndoesNothing,
		"stash and switch":  popStaysOffUsersNewBranch,
		"two stashes":       popLeavesUsersStashAlone,
		"not taken, switch": lateChangeStaysOffUsersNewBranch,
		"checkout":          sameCommitLetsChangesComeBack,
		"way back":          wayBackUndoesNothing,
		"late return":       returnToOldCommitUndoesNothing,
		"watcher":           joiningCommandIsToldOfWatchersFiles,
		"background":        backgroundChangeIsNamed,
		"spare":             spareWorkspaceIsPreparedAgain,
		"typed ahead":       pastedLinesAreChecked,
		"script":            scriptsLinesAreChecked,
		"script with git":   scriptsMovesOfHeadAreNamed,
		"output":            outputInTheWayIsNamedAtEachLine,
		"not taken":         changeThatWasNotTakenIsNamed,
		"absolute link":     absoluteLinkIsNamedOnce,
		"read-only":         sessionNeedsNoWritableGit,
		"deleted directory": deletedDirectoryIsNamedOnce,
		"leftover":          deletedDirectoryBackdatesNoFile,
		"origin":            fetchAsksForNoLogin,
	})
}

func stashIsNamedAtEachLine(w *world) {
	w = w.inNewTree("echo good >code" + commitAll + "; echo broken >code")
	s := w.startPipedShell("shell")
	s.expectLine(asSomebody+"stash -q", "")
	for range 3 {
		s.expectDifference(`"code": the stash has moved there`)
	}
	s.expectLine("git stash drop -q", "")
	s.expectDifference(`"code": git or a stopped command`)
	s.expectEnd(`changes to "code" do not come back; weir job download`)
	w.expect("cat code; weir exec -- cat code", result{Out: "broken\nbroken\n", Err: "are undone"})
}

// The user's index arrives between git stash and git stash pop. The pop then finds its change in
// the index, and leaves the old content in the file.
func gitAddDuringStashUndoesNothing(w *world) {
	w = w.inNewTree("echo old >code" + commitAll + "; echo mine >code")
	s := w.startPipedShell("shell")
	mark := w.shared + "/stashed"
	_, err := fmt.Fprintln(s.lines, asSomebody+"stash -q; touch "+mark+
		"; until git show :code | grep -q mine; do sleep 0.05; done; git stash pop -q; rm "+mark)
	w.Must(err)
	w.editTree("until [ -e " + mark + " ]; do sleep 0.05; done; git add code; while [ -e " + mark + " ]; do sleep 0.05; done")
	s.expectEndWith()
	w.expect("cat code", result{Out: "mine\n"})
}

// The user stashes the same edit and switches branches before the shell's git stash pop.
func popStaysOffUsersNewBranch(w *world) {
	w = w.inNewTree("echo old >code" + commitAll + "; echo mine >code")
	s := w.startPipedShell("shell")
	mark := w.shared + "/stashed-before-switch"
	_, err := fmt.Fprintln(s.lines, asSomebody+"stash -q; touch "+mark+
		"; until [ -e switched ] && grep -q other .git/HEAD && git rev-parse -q --verify HEAD >/dev/null; do sleep 0.05; done"+
		"; until git stash pop -q 2>&-; do sleep 0.05; done; rm "+mark)
	w.Must(err)
	// The file "switched" shows that the stash's edit has arrived too, so that it does not race with the pop.
	w.editTree("until [ -e " + mark + " ]; do sleep 0.05; done; " + asSomebody + "stash -q; git switch -qc other; touch switched; " +
		"while [ -e " + mark + " ]; do sleep 0.05; done")
	s.expectEndWith(`changes to "code" do not come back`)
	w.expect("cat code", result{Out: "old\n"})
}

// The user stashes the same edit before the shell's git stash pop, and stays on the branch.
func popLeavesUsersStashAlone(w *world) {
	for _, edit := range []string{"echo mine >code", "echo mine >new"} {
		w := w.inNewTree("echo old >code" + commitAll + "; " + edit)
		s := w.startPipedShell("shell")
		s.expectLine(asSomebody+"stash -qu", "")
		w.editTree(asSomebody + "stash -qu")
		s.expectLine("git stash pop -q >/dev/null", "")
		s.expectEndWith("do not come back")
		w.expect("git status -s", result{})
	}
}

// A pipe is in the way of the write-back for a while, and the user then switches branches.
func lateChangeStaysOffUsersNewBranch(w *world) {
	w = w.inNewTree("echo 1 >a" + commitAll + "; git branch other; echo 2 >a" + commitAll + "; mkfifo made")
	s := w.startPipedShell("shell")
	s.expectLine("echo for main >made", "")
	s.expectDifference(`"made": your tree has not taken that change`)
	w.editTree("git switch -q other; rm made")
	s.expectLine("echo for other >later", "")
	s.expectEndWith(`changes to "made" do not come back`)
	w.expect("git status -s", result{Out: "?? later\n"})
}

func pastedLinesAreChecked(w *world) {
	w = w.inNewTree("echo good >code" + commitAll + "; echo broken >code")
	t := w.startOnTerminal(w.Binary, "shell")
	t.typeAndAwait("PS1=rea''dy'> ' exec bash --norc\r", prompt)
	t.typeAndAwait(asSomebody+"stash -q\rcat code\rgit stash pop -q\r", uncheckedNotice)
	t.typeAndAwait("", "\r\n  since git") // the warning is wrapped between words
	t.typeAndAwait("\x1b[200~"+asSomebody+"stash -q\rcat code\rgit stash pop -q\x1b[201~", "stash pop")
	t.typeAndAwait("\r", uncheckedNotice)
	t.typeAndAwait(asSomebody+"stash -q\rcat code\r", differenceNotice+`"code"`)
	t.typeAndAwait("exit\r", "")
	t.expectExit(0)
}

// Lines from a script are checked for differences too, although the shell never waits at a prompt
// between them.
func scriptsLinesAreChecked(w *world) {
	w = w.inNewTree("echo good >code" + commitAll + "; echo broken >code")
	const warning = uncheckedNotice
	w.expect(`printf '`+asSomebody+`stash -q\ncat code\ngit stash pop -q\n' | weir shell`, result{Out: "good\n", Err: warning})
	w.expect(`printf 'echo broken >code\ncat code\n' | weir shell`, result{Out: "broken\n"})
	w.expect(`printf 'cat code\ncat code\n' | weir shell`, result{Out: "broken\nbroken\n"})
	w.expect(`echo 'touch code' | weir shell`, result{})
}

// The lines bring a file back and delete it again, so no source shows a trace of them.
func scriptsMovesOfHeadAreNamed(w *world) {
	w = w.inNewTree("touch a gone" + commitAll + "; rm gone")
	const warning = "git has moved HEAD or the stash meanwhile"
	for _, stash := range []string{"stash -q", "stash -q -- gone"} {
		w.expect(`printf '`+asSomebody+stash+`\nls\ngit stash pop -q\n' | weir shell`, result{Out: "a\ngone\n", Err: warning})
	}
	w.expect(`printf 'git checkout -qb other\ngit checkout -q main\n' | weir shell`, result{Err: warning})

	s := w.startPipedShell("shell")
	s.expectLine("git status -s\ntrue", " D gone\n")
	w.editTree("true" + commitAll)
	s.expectLine("git status -s", "")
	s.expectEnd()
	if s.errs.Contains(uncheckedNotice) {
		w.Errorf("weir takes the user's commit for the shell's: %s", &s.errs)
	}
}

func outputInTheWayIsNamedAtEachLine(w *world) {
	w = w.inNewTree("echo build/ >.gitignore")
	s := w.startPipedShell("shell")
	s.expectLine("mkdir build; touch build/a.o", "")
	w.saveFile("build", "script\n")
	s.expectRepeated("left build alone on the worker")
	s.expectLine("rm -r build", "")
	s.expectLine("cat build", "script\n")
}

func changeThatWasNotTakenIsNamed(w *world) {
	w = w.inNewTree("echo 1 >a")
	s := w.startPipedShell("shell")
	s.expectLine("ln -sf /outside a", "")
	w.WaitUntil("the write-back", func() bool { return s.errs.Contains("skipped a") })
	for range 2 {
		s.expectDifference(`"a": your tree has not taken that change, and weir will offer it again`)
	}
}

func absoluteLinkIsNamedOnce(w *world) {
	w = w.inNewTree("echo 1 >a")
	s := w.startPipedShell("shell")
	s.expectLine("ln -s /outside link", "")
	w.WaitUntil("the write-back", func() bool { return s.errs.Contains("skipped link") })
	s.expectNoRepeats("link")
	w.expect("echo ls | weir shell", result{Out: "a\nlink\n"})
}

func deletedDirectoryIsNamedOnce(w *world) {
	w = w.inNewTree("mkdir old; echo 1 >old/a; echo '*.o' >.gitignore")
	s := w.startPipedShell("shell")
	s.expectLine("touch old/a.o", "")
	w.editTree("rm -r old")
	s.expectLine("ls old", "a.o\n")
	s.expectNoRepeats("left old alone on the worker")

	w.editTree("mkdir new")
	s = w.startPipedShell("shell")
	s.expectLine("touch new/a.o", "")
	w.editTree("rmdir new")
	s.expectLine("rm new/a.o", "")
	s.expectLine("ls", "")
}

// The worker keeps a deleted directory in which the command has files. That is no edit that the command has missed.
func deletedDirectoryBackdatesNoFile(w *world) {
	w = w.inNewTree("mkdir old; echo 1 >old/a; echo '*.o' >.gitignore")
	s := w.startPipedShell("shell")
	s.expectLine("touch old/a.o", "")
	w.editTree("rm -r old")
	s.expectLine("ls old", "a.o\n")
	s.expectLine("echo 1 >generated", "")
	w.WaitUntil("the write-back", func() bool { return s.errs.Contains("made generated") })
	if s.errs.Contains("without your latest edits") {
		w.Errorf("weir has said: %s", s.errs.String())
	}
}

// expectNoRepeats runs more lines and a second command, and ends the shell. Only one line may have had the text.
func (s *pipedShell) expectNoRepeats(text string) {
	s.w.Helper()
	for range 3 {
		s.expectLine("true", "")
	}
	s.w.expect("weir exec -- true", result{})
	s.expectEndWith(text)
	if said := dropDelayNotices(s.errs.String()); strings.Count(said, "\n") != 1 {
		s.w.Errorf("weir has said more than one line: %s", said)
	}
}

// expectRepeated enters lines until weir has printed a text three times.
func (s *pipedShell) expectRepeated(text string) {
	s.w.WaitUntil("repeats of "+text, func() bool {
		s.expectLine("true", "")
		return strings.Count(s.errs.String(), text) >= 3
	})
}

// A live session works even if weir cannot write its lock file in .git. Root can write anywhere, so
// the test blocks the lock with a directory of the same name.
func sessionNeedsNoWritableGit(w *world) {
	w = w.inNewTree("echo 1 >a; mkdir .git/weir-unignored.in-use")
	w.expect("weir exec --live -- cat a", result{Out: "1\n"})
}

func sameCommitLetsChangesComeBack(w *world) {
	w = w.inNewTree("git checkout -qb main; echo 1 | tee a >b" + commitAll + "; git checkout -qb Topic; echo 2 >a" + commitAll + "; echo mine >b")
	s := w.startPipedShell("shell")
	s.expectLine("git checkout -qf main", "")
	s.expectDifference(`"a", "b": HEAD`)
	w.editTree("git checkout -q --detach main")
	s.expectLine("echo 1 >new; git branch --show-current", "")
	w.awaitFile("new", "1\n")
	s.expectDifference(`"b": git or a stopped command`)
	w.expect("cat b; touch b", result{Out: "mine\n"})
	s.expectLine("cat b", "mine\n")
	s.expectEndWith("made new", "your save replaces")
}

func wayBackUndoesNothing(w *world) {
	w = w.inNewTree("git checkout -qb main; echo 1 >a" + commitAll + "; git checkout -qb topic; echo 2 >a" + commitAll + "; echo mine >a")
	s := w.startPipedShell("shell")
	s.expectLine("git checkout -qf main", "")
	s.expectDifference(`"a": HEAD`)
	s.expectLine("git checkout -q topic", "")
	s.expectDifference(`"a": git or a stopped command`)
	s.expectEndWith()
	w.expect("cat a", result{Out: "mine\n"})
}

// The shell switches back to a branch that the user has advanced in the meantime. The worker's
// older commit must not undo the user's change.
func returnToOldCommitUndoesNothing(w *world) {
	w = w.inNewTree("git checkout -qb main; echo 1 >a" + commitAll)
	s := w.startPipedShell("shell")
	s.expectLine("git checkout -qb other", "")
	w.editTree("echo 2 >a" + commitAll)
	s.expectLine("git checkout -qf main", "")
	s.expectDifference(`"a": git or a stopped command`)
	s.expectEndWith("git does not follow yours")
	w.expect("cat a", result{Out: "2\n"})
}

func joiningCommandIsToldOfWatchersFiles(w *world) {
	w = w.inNewTree("echo 1 >generated")
	w.startSleeper("echo 2 >generated", "--live")
	w.expect("weir exec -- true", result{Err: differenceNotice + `"generated": a command's changes have not come back yet`})
}

func backgroundChangeIsNamed(w *world) {
	w = w.inNewTree("echo 1 >a")
	s := w.startPipedShell("shell")
	s.expectLine("(until [ -e go ]; do sleep 0.05; done; echo 2 >a; rm "+w.shared+"/go; sleep 600) >/dev/null & touch settled", "")
	w.WaitUntil("the write-back", func() bool { return s.errs.Contains("made settled") })
	// The signal travels as an edit, so the worker has heard by then that the write-back is over.
	w.editTree("touch $SHARED/go go; while [ -e $SHARED/go ]; do sleep 0.05; done")
	s.expectDifference(`"a"`)
	w.awaitFile("a", "2\n")
}

func spareWorkspaceIsPreparedAgain(w *world) {
	w = w.inNewTree("echo 1 >lock; echo deps >.gitignore; echo 'prepare: cp lock deps' >.weir.yaml")
	w.startPipedShell("shell")
	for _, version := range []string{"2\n", "3\n"} {
		w.saveFile("lock", version)
		w.expect("weir exec --no-write-back -- cat deps", result{Out: version, Err: "running prepare"})
	}
}

func fetchAsksForNoLogin(w *world) {
	origin := httptest.NewServer(http.HandlerFunc(func(to http.ResponseWriter, r *http.Request) {
		to.Header().Set("WWW-Authenticate", "Basic realm=git")
		to.WriteHeader(http.StatusUnauthorized)
	}))
	defer origin.Close()
	w = w.inNewTree("echo 1 >a; git remote add origin " + origin.URL + "/app.git" + commitAll)
	t := w.startOnTerminal(w.Binary, "exec", "--", "sh", "-c", "git fetch || echo went on")
	t.typeAndAwait("", "weir: origin wants a login")
	t.typeAndAwait("", "went on")
	t.expectExit(0)
}
