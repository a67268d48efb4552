//go:build linux && !quick

package streamtest

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
)

func TestChangesComeBackAtPrompts(t *testing.T) {
	t.Parallel()
	startWorld(t, 1, 2).runSubtests(map[string]func(*world){
		"formatter":         formattedFileTakesLaterSaves,
		"running line":      changesWaitForThePrompt,
		"terminal":          typedLineIsNotDisturbed,
		"question":          changesComeBackAfterAQuestion,
		"conflicts":         savesWinInShell,
		"renamed directory": renamedDirectoryReturns,
		"moved HEAD":        changesBesideACommitStay,
		"closed window":     returnedChangesAreNotUndone,
		"ignored later":     returnedFilesBecomeOutputs,
		"local make":        returnedFilesSuitMake,
		"--no-write-back":   promptsHonourNoWriteBack,
		"--live, each save": liveSavesWinEachTime,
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

// awaitWriteBack waits until a file has come back, and the worker has recorded that. The file alone does
// not show it: the client writes the file first, and tells the worker afterwards.
func (s *pipedShell) awaitWriteBack(name, want string) {
	s.w.Helper()
	s.w.awaitFile(name, want)
	s.expectLine("true", "") // the client holds this line back until the worker has answered
}

// beginLine enters a line, and returns when the line has run. The shell then stays busy, and shows
// no prompt, until finish is called.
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
	s.awaitWriteBack("code", "good\n")
	w.expect("find * -type f; cat "+w.Path("home")+"/.cache/weir/replaced/job-*/code", result{Out: "code\nnew/deep/old\ngood  \n"})
	w.editTree("echo broken >code; echo 2 >new/deep/old")
	s.expectLine("cat code new/deep/old", "broken\n2\n")
	s.expectEnd("changed code; made new/deep/old; deleted old;")
	w.expect("weir exec -- cat code new/deep/old", result{Out: "broken\n2\n"})
}

func changesWaitForThePrompt(w *world) {
	w = w.inNewTree("echo 1 >a; echo 1 >b")
	s := w.startPipedShell("shell")
	// A background process must not make the shell count as busy.
	s.expectLine("sleep 600 >/dev/null & true", "")
	finish := s.beginLine("echo half >a")
	w.saveFile("b", "2\n")
	w.expect(fmt.Sprintf("sleep 2; weir exec --job %d -- cat b; cat a", w.findLastJob().Id), result{Out: "2\n1\n", Err: differenceNotice + `"a"`})
	finish()
	w.awaitFile("a", "half\n")
	s.expectLine("kill $!", "")
	s.expectEnd("changed a;")
}

func typedLineIsNotDisturbed(w *world) {
	w = w.inNewTree("echo 1 >a")
	t := w.startOnTerminal(w.Binary, "shell")
	// Changes also come back at the prompts of a nested shell.
	t.typeAndAwait("PS1=rea''dy'> ' sh\r", prompt)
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

// outlastLineDelay keeps a shell busy for longer than the worker waits for an entered line to
// start. If a change comes back after this delay, the worker must have seen the prompt, and it
// treats further keys as typing.
const outlastLineDelay = "sleep 0.5"

// A script's question looks like a shell prompt to the worker. Changes must also come back at the
// real prompt that follows, although no line is entered in between.
func changesComeBackAfterAQuestion(w *world) {
	w = w.inNewTree(`echo 1 >a; echo '` + outlastLineDelay + `; echo 2 >a; read -n 1 -p "go on? "; echo 3 >a' >script`)
	t := w.startOnTerminal(w.Binary, "shell")
	t.typeAndAwait("bash script\r", "go on? ")
	w.awaitFile("a", "2\n")
	t.typeAndAwait("y", "y")
	w.awaitFile("a", "3\n")
	t.typeAndAwait("exit\r", "")
	t.expectExit(0)
}

// readCopies returns the contents of the saved copies of the command's versions of a file. It finds
// the copies through weir's notices in said.
func (w *world) readCopies(said, name string) (versions string) {
	for _, match := range copyNotice.FindAllStringSubmatch(said, -1) {
		text, _ := os.ReadFile(filepath.Join(match[1], name)) // this notice's directory may hold only other files
		versions += string(text)
	}
	return versions
}

var copyNotice = regexp.MustCompile(`your save replaces .*; its version stays for a day in (\S+)`)

func savesWinInShell(w *world) {
	w = w.inNewTree("for name in edited deleted undone; do echo 1 >$name; done")
	s := w.startPipedShell("shell")
	finish := s.beginLine("echo theirs | tee edited deleted undone >/dev/null")
	w.editTree("for name in edited undone; do echo mine >../saved; mv ../saved $name; done; rm deleted")
	finish()
	s.expectLine("cat *", "mine\nmine\n")
	w.saveFile("undone", "1\n") // restore the old content, as a rebase would
	s.expectLine("cat undone", "1\n")
	// This command must print nothing. weir would warn here if a difference remained.
	w.expect("weir exec --job "+fmt.Sprint(w.findLastJob().Id)+" -- true", result{})
	s.expectEndWith()
	w.expect("cat *", result{Out: "mine\n1\n"})
	for _, name := range []string{"edited", "deleted", "undone"} {
		if got := w.readCopies(s.errs.String(), name); got != "theirs\n" {
			w.Errorf("the copies of %s have %q; weir has said %q", name, got, &s.errs)
		}
	}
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
	s.expectDifference(`"a": the stash has moved there`)
	w.expect("cat a", result{Out: "1\n"})
	s.expectLine("git checkout -q a; git stash pop -q", "")
	w.awaitFile("a", "2\n")
	s.expectEnd("changed a;")
}

func returnedChangesAreNotUndone(w *world) {
	w = w.inNewTree(`echo 1 >in; echo out >.gitignore; printf 'out: in\n\tcp in out\n' >Makefile`)
	s := w.startPipedShell("shell")
	s.expectLine("echo 2 >in; make -s", "")
	s.awaitWriteBack("in", "2\n")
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
	w.expect(fmt.Sprintf("sleep 1; weir exec --job %d -- cat a; cat a", w.findLastJob().Id), result{Out: "2\n1\n", Err: differenceNotice + `"a"`})
	s.expectEnd()
	w.expect("cat a", result{Out: "1\n"})
}

func liveSavesWinEachTime(w *world) {
	w = w.inNewTree("echo 1 >a")
	c, output := w.startSleeper(`echo theirs >a; while sleep 0.05; do grep -q mine a && echo theirs >a && echo again; done &`, "--live")
	for i := range 3 {
		w.editTree(fmt.Sprintf("echo mine %d >../saved; mv ../saved a", i))
		w.WaitUntil("the command's next change", func() bool { return strings.Count(output.String(), "again") > i })
	}
	if got := w.readCopies(output.String(), "a"); got != strings.Repeat("theirs\n", 3) {
		w.Errorf("the copies have %q; weir has said %q", got, output)
	}
	w.Must(c.Process.Signal(syscall.SIGTERM))
	awaitExitCode(c)
}

func TestPromptsSurviveFailover(t *testing.T) {
	t.Parallel()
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
