//go:build linux

package streamtest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weirbuild/weir/proto/pb"
)

func TestChangesComeBackAtPrompts(t *testing.T) {
	startWorld(t, 1, 2).runSubtests(map[string]func(*world){
		"formatter":         formattedFileTakesLaterSaves,
		"running line":      changesWaitForThePrompt,
		"terminal":          typedLineIsNotDisturbed,
		"question":          changesComeBackAfterAQuestion,
		"conflicts":         conflictsAreNamedAtEachLine,
		"renamed directory": renamedDirectoryReturns,
		"moved HEAD":        changesBesideACommitStay,
		"closed window":     returnedChangesAreNotUndone,
		"ignored later":     returnedFilesBecomeOutputs,
		"local make":        returnedFilesSuitMake,
		"--no-write-back":   promptsHonourNoWriteBack,
		"--live, each save": liveConflictsAreNamedAtEachSave,
	})
}

func (w *world) readFile(name string) string {
	text, _ := os.ReadFile(filepath.Join(w.tree, name)) // a missing file counts as empty
	return string(text)
}

func (w *world) awaitFile(name, want string) {
	w.Helper()
	w.WaitUntil(fmt.Sprintf("%q in %s", want, name), func() bool { return w.readFile(name) == want })
}

// beginLine enters a line, and returns when that has run. The shell stays busy until finish is called.
func (s *pipedShell) beginLine(line string) (finish func()) {
	s.count++
	mark := fmt.Sprintf("%s/%s-%d", s.w.shared, filepath.Base(filepath.Dir(s.w.tree)), s.count)
	_, err := fmt.Fprintf(s.lines, "%s; touch %s; until [ -e %[2]s.go ]; do sleep 0.05; done; rm %[2]s; echo finished\n", line, mark)
	s.w.Must(err)
	s.w.WaitUntil(line, func() bool { return isPresent(mark) })
	return func() {
		s.w.Must(os.WriteFile(mark+".go", nil, 0o644))
		s.w.WaitUntil("the line's end", func() bool { return strings.HasSuffix(s.out.String(), "finished\n") })
		s.w.Must(os.Remove(mark + ".go"))
	}
}

func isPresent(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

func formattedFileTakesLaterSaves(w *world) {
	w = w.inNewTree("echo 'good  ' >code; echo 1 >old")
	s := w.startPipedShell("shell")
	s.expectLine("sed -i 's/ *$//' code; mkdir -p new/deep; mv old new/deep/", "")
	w.awaitFile("code", "good\n")
	s.expectLine("true", "")
	w.expect("find * -type f; cat "+w.Path("home")+"/.cache/weir/replaced/job-*/code", result{Out: "code\nnew/deep/old\ngood  \n"})
	w.editTree("echo broken >code; echo 2 >new/deep/old")
	s.expectLine("cat code new/deep/old", "broken\n2\n")
	s.expectEnd("changed code; made new/deep/old; deleted old;")
	w.expect("weir exec -- cat code new/deep/old", result{Out: "broken\n2\n"})
}

func changesWaitForThePrompt(w *world) {
	w = w.inNewTree("echo 1 >a; echo 1 >b")
	s := w.startPipedShell("shell")
	s.expectLine("sleep 600 >/dev/null & true", "") // a process in the background does not count
	finish := s.beginLine("echo half >a")
	w.saveFile("b", "2\n")
	w.expect(fmt.Sprintf("sleep 2; weir exec --job %d -- cat b; cat a", w.findLastJob().Id), result{Out: "2\n1\n"})
	finish()
	w.awaitFile("a", "half\n")
	s.expectLine("kill $!", "")
	s.expectEnd("changed a;")
}

func typedLineIsNotDisturbed(w *world) {
	w = w.inNewTree("echo 1 >a")
	t := w.startOnTerminal(w.Binary, "shell")
	t.typeAndAwait("PS1=rea''dy'> ' sh\r", prompt) // a shell in the shell has prompts too
	t.typeAndAwait("echo 2 >a\r", prompt)
	t.typeAndAwait("cat ", "cat ")
	w.awaitFile("a", "2\n")
	t.typeAndAwait("a", "a")
	if shown := t.shown.String(); !strings.HasSuffix(shown, prompt+"cat a") {
		w.Errorf("the terminal shows %q", shown)
	}
	t.typeAndAwait("\r", "weir: changed a;")
	t.typeAndAwait("", "2\r\n"+prompt)
	t.typeAndAwait("exit\r", "")
	t.typeAndAwait("exit\r", "")
	t.expectExit(0)
}

// A script's question looks like a prompt, and no line comes between it and the real one.
func changesComeBackAfterAQuestion(w *world) {
	w = w.inNewTree(`echo 1 >a; echo 'echo 2 >a; read -n 1 -p "go on? "; echo 3 >a' >script`)
	t := w.startOnTerminal(w.Binary, "shell")
	t.typeAndAwait("bash script\r", "go on? ")
	w.awaitFile("a", "2\n")
	time.Sleep(time.Second) // until the worker no longer expects the line to arrive
	t.typeAndAwait("y", "y")
	w.awaitFile("a", "3\n")
	t.typeAndAwait("exit\r", "")
	t.expectExit(0)
}

func conflictsAreNamedAtEachLine(w *world) {
	w = w.inNewTree("for name in edited deleted undone; do echo 1 >$name; done")
	s := w.startPipedShell("shell")
	finish := s.beginLine("echo theirs | tee edited deleted undone >/dev/null")
	w.editTree("echo mine | tee edited undone >/dev/null; rm deleted")
	finish()
	expectWarning := func(line, out, names string) {
		w.Helper()
		before := len(s.errs.String())
		s.expectLine(line, out)
		w.WaitUntil("a warning about "+names, func() bool {
			return strings.Contains(s.errs.String()[before:], "left "+names+" alone on the worker: the command has changed it too; to get yours")
		})
	}
	s.expectLine("true", "")
	for range 3 {
		expectWarning("cat edited deleted", "theirs\ntheirs\n", "deleted edited undone")
	}
	w.saveFile("undone", "1\n")
	expectWarning("true", "", "deleted edited")
	w.awaitFile("undone", "theirs\n")
	expectWarning("rm deleted edited", "", "deleted edited")
	s.expectLine("ls; cat edited", "edited\nundone\nmine\n")
	w.expect("weir exec --job "+fmt.Sprint(w.findLastJob().Id)+" -- true", result{}) // it would be told of a conflict
	s.expectEndWith("changed undone;")
}

func renamedDirectoryReturns(w *world) {
	w = w.inNewTree("mkdir -p sub/deep; echo 1 >sub/deep/a; echo '*.o' >.gitignore; touch sub/deep/a.o" + commitAll)
	s := w.startPipedShell("shell")
	s.expectLine("mv sub moved", "")
	w.WaitUntil("the write-back", func() bool { return s.errs.Contains("deleted sub/deep/a") })
	w.editTree("git checkout -q .; git clean -qfd")
	s.expectLine("cat sub/deep/a; ls", "1\nsub\n")
	s.expectEndWith()
}

func changesBesideACommitStay(w *world) {
	w = w.inNewTree("echo 1 >a" + commitAll)
	s := w.startPipedShell("shell")
	s.expectLine("echo 2 >a; git -c user.name=a -c user.email=a@example.org stash -q; echo 3 >a", "")
	w.WaitUntil("the warning", func() bool { return strings.Contains(s.errs.String(), `the shell's changes to "a" do not come back`) })
	w.expect("cat a", result{Out: "1\n"})
	s.expectLine("git checkout -q a; git stash pop -q", "")
	w.awaitFile("a", "2\n")
	s.expectEnd("HEAD or the stash has moved", "changed a;")
}

func returnedChangesAreNotUndone(w *world) {
	w = w.inNewTree(`echo 1 >in; echo out >.gitignore; printf 'out: in\n\tcp in out\n' >Makefile`)
	s := w.startPipedShell("shell")
	s.expectLine("echo 2 >in; make -s", "")
	w.awaitFile("in", "2\n")
	s.expectLine("true", "")
	w.Must(s.cmd.Process.Signal(syscall.SIGHUP))
	awaitExitCode(s.cmd)
	w.expectOutcome(pb.OutcomeKind_OUTCOME_CANCELLED)
	w.expect("weir exec -- make", result{Out: "make: 'out' is up to date.\n"})
}

func returnedFilesBecomeOutputs(w *world) {
	w = w.inNewTree("echo 1 >a")
	s := w.startPipedShell("shell")
	s.expectLine("mkdir deps; echo 1 | tee deps/kept >deps/updated", "")
	w.awaitFile("deps/updated", "1\n")
	w.saveFile(".gitignore", "deps\n")
	s.expectLine("echo 2 >deps/updated", "")
	s.expectEndWith("git ignores it here")
	if errs := s.errs.String(); strings.Contains(errs, "did not get your edits") {
		w.Errorf("weir takes ignored files for edits: %s", errs)
	}
	w.expect("weir exec -- cat deps/kept deps/updated", result{Out: "1\n2\n"})
}

func returnedFilesSuitMake(w *world) {
	w = w.inNewTree(`echo 1 >src; printf 'out: gen\n\tcp gen out\ngen: src\n\tcp src gen\n' >Makefile; echo out >.gitignore; make -s`)
	s := w.startPipedShell("shell")
	w.awaitNextTick()
	w.saveFile("src", "2\n")
	s.expectLine("make -s", "")
	w.awaitFile("gen", "2\n")
	s.expectLine("make", "make: 'out' is up to date.\n")
	w.expect("make", result{Out: "cp gen out\n"})
	s.expectEnd("changed gen;")
	w.expect("weir exec -- make", result{Out: "make: 'out' is up to date.\n"})
}

func promptsHonourNoWriteBack(w *world) {
	w = w.inNewTree("echo 1 >a")
	s := w.startPipedShell("shell", "--no-write-back")
	s.expectLine("echo 2 >a", "")
	w.expect(fmt.Sprintf("sleep 1; weir exec --job %d -- cat a; cat a", w.findLastJob().Id), result{Out: "2\n1\n"})
	s.expectEnd()
	w.expect("cat a", result{Out: "1\n"})
}

func liveConflictsAreNamedAtEachSave(w *world) {
	w = w.inNewTree("echo 1 >a; echo 1 >lock" + commitAll)
	c, output := w.startSleeper("echo theirs | tee a lock", "--live")
	for i := range 3 {
		w.editTree(fmt.Sprintf("echo %d. >../saved; mv ../saved a", i))
		w.WaitUntil("the next warning", func() bool { return strings.Count(output.String(), "left a alone") > i })
	}
	w.editTree("git -c user.name=a -c user.email=a@example.org commit -qam mine")
	w.WaitUntil("the warning about the commit", func() bool {
		return strings.Contains(output.String(), "your HEAD has moved without the command's changes to")
	})
	w.Must(c.Process.Signal(syscall.SIGTERM))
	awaitExitCode(c)
}

func TestPromptsSurviveFailover(t *testing.T) {
	w := startWorld(t, 3, 1).inNewTree("echo 0 >a")
	s := w.startPipedShell("shell")
	finish := s.beginLine("head -c 20M /dev/urandom >large; cksum large >a")
	w.killLeader()
	finish()
	w.WaitUntil("the changes", func() bool { return w.readFile("a") != "0\n" })
	s.expectLine("true", "")
	w.expect("cksum large | cmp - a", result{})
	s.expectEnd("changed a; made large;")
}
