//go:build linux && !quick

package streamtest

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
)

func TestLiveEdits(t *testing.T) {
	t.Parallel()
	startWorld(t, 1, 2).runSubtests(map[string]func(*world){
		"before the next line":  editsArriveBeforeLine,
		"git":                   gitFollows,
		"conflicts":             savesWinInLiveCommand,
		"no room for a copy":    bothVersionsStayWithoutCopy,
		"links":                 editsFollowNoLink,
		"without an event":      silentWritesArrive,
		"ignored, then gone":    ignoredFileIsDeleted,
		"deleted directories":   outputsOfDeletedDirsStayAway,
		"git gc":                gitFollowsAfterGC,
		"watchers":              watchersSeeEdits,
		"local make":            datesSuitLocalMake,
		"git stash pop":         poppedStashIsNoCommit,
		"chmod":                 commandsModeStays,
		"inodes":                editsKeepInodes,
		"second shell":          secondShellWaitsForEdits,
		"suspended first shell": secondTerminalNamesItsWait,
		"terminal":              keysPassHeldLine,
		"failure":               failedEditsAreReported,
		"without --live":        unseenEditsAreNamed,
		"secrets":               secretsNeedAllowShell,
	})
}

// pipedShell is a weir process that runs a remote shell, to which the test writes lines through a
// pipe.
type pipedShell struct {
	w         *world
	cmd       *exec.Cmd
	lines     io.WriteCloser
	out, errs weirtest.Buffer
	count     int
}

func (w *world) startPipedShell(args ...string) *pipedShell {
	return w.startPiped(w.command(w.Binary, args...))
}

func (w *world) startPiped(cmd *exec.Cmd) *pipedShell {
	s := &pipedShell{w: w, cmd: cmd}
	s.cmd.Stdout, s.cmd.Stderr = &s.out, &s.errs
	var err error
	s.lines, err = s.cmd.StdinPipe()
	w.Must(err)
	w.Must(s.cmd.Start())
	w.Cleanup(func() { _ = s.cmd.Wait() })
	s.expectLine("true", "")
	return s
}

// expectLine enters a line, which must print exactly want.
func (s *pipedShell) expectLine(line, want string) {
	s.w.Helper()
	s.count++
	start, end := len(s.out.String()), fmt.Sprintf("end of %d\n", s.count)
	_, err := fmt.Fprintf(s.lines, "{ %s; } 2>&1; echo %s", line, end)
	s.w.Must(err)
	s.w.WaitUntil("the output of "+line, func() bool { return strings.HasSuffix(s.out.String(), end) })
	if got := strings.TrimSuffix(s.out.String()[start:], end); got != want {
		s.w.Errorf("%s\n got %q\nwant %q\nweir has said %q", line, got, want, &s.errs)
	}
}

// awaitPrompt waits until the worker has seen the shell at its prompt, so that the next line does not
// count as typed ahead. It leaves the file prompt in the tree.
func (s *pipedShell) awaitPrompt() {
	s.w.Helper()
	text := fmt.Sprint(s.count)
	s.expectLine("printf "+text+" >prompt", "")
	s.w.awaitFile("prompt", text)
}

// timingNotice matches the notices that depend on whether a line arrives before or after the
// shell's prompt. To check for the warning about differences, use expectDifference.
var timingNotice = regexp.MustCompile(
	`weir: (the changes to .* come back with those of another|` + differenceNotice + `|` + uncheckedNotice + `).*\n`)

const (
	differenceNotice = "warning: the worker differs from your tree in "
	uncheckedNotice  = "warning: your last lines ran without a check"
)

// expectDifference enters lines until weir warns of a difference that begins with text. One line is
// not enough: a line that arrives before the shell's prompt gets no warning.
func (s *pipedShell) expectDifference(text string) {
	s.w.Helper()
	before := len(s.errs.String())
	s.w.WaitUntil("a difference in "+text, func() bool {
		s.expectLine("true", "")
		return strings.Contains(s.errs.String()[before:], differenceNotice+text)
	})
}

// expectEnd closes the shell's input. weir must exit with 0, and its standard error must have
// exactly one line for each of texts.
func (s *pipedShell) expectEnd(texts ...string) {
	s.w.Helper()
	s.w.Must(s.lines.Close())
	code := awaitExitCode(s.cmd)
	said := timingNotice.ReplaceAllString(dropDelayNotices(s.errs.String()), "")
	isMissing := func(text string) bool { return !strings.Contains(said, text) }
	if code != 0 || strings.Count(said, "\n") != len(texts) || slices.ContainsFunc(texts, isMissing) {
		s.w.Errorf("exit code %d and %q, want %q", code, said, texts)
	}
}

// expectEndWith closes the shell's input. weir must exit with 0, and its standard error must
// contain all of texts, but may contain more.
func (s *pipedShell) expectEndWith(texts ...string) {
	s.w.Helper()
	s.w.Must(s.lines.Close())
	code := awaitExitCode(s.cmd)
	isMissing := func(text string) bool { return !strings.Contains(s.errs.String(), text) }
	if code != 0 || slices.ContainsFunc(texts, isMissing) {
		s.w.Errorf("exit code %d and %q, want %q", code, &s.errs, texts)
	}
}

// startLiveShell starts a shell as a command with --live, so that its changes come back only at its end.
func (w *world) startLiveShell() *pipedShell { return w.startPipedShell("exec", "--live", "sh") }

func (w *world) saveFile(name, text string) {
	w.Must(os.WriteFile(filepath.Join(w.tree, name), []byte(text), 0o644))
}

func (w *world) editTree(script string) {
	w.Helper()
	w.expect(script, result{})
}

func editsArriveBeforeLine(w *world) {
	w = w.inNewTree(
		`echo 0 >in; echo x >gone; mkdir dir; echo x >dir/x; printf 'out\n*.log\n.env\n' >.gitignore; echo 1 >.env; printf 'out: in\n\t@cp in out\n' >Makefile`)
	s := w.startPipedShell("shell", "--include", ".env")
	for i := range 20 {
		w.saveFile("in", fmt.Sprintln(i))
		s.expectLine("make -s; cat out", fmt.Sprintln(i))
	}
	w.editTree("mv gone moved; chmod +x moved; rm -r dir; echo now a file >dir; mkdir -p new/deep; ln -s ../../in new/deep/link; echo 2 >.env; echo x >my.log")
	s.expectLine("ls; test -x moved && cat dir new/deep/link .env; find . ! -user $(id -u)", "Makefile\ndir\nin\nmoved\nnew\nout\nnow a file\n19\n2\n")
	w.editTree("echo saved >new/deep/.tmp; mv new/deep/.tmp in")
	s.expectLine("make -s; cat out; echo more >>moved", "saved\n")
	s.expectEnd("changed moved;")
	w.expect("cat moved; weir exec -- make", result{Out: "x\nmore\nmake: 'out' is up to date.\n"})
	w.expect(fmt.Sprintf("weir job show %d | grep -c 'only what it began with'", w.findLastJob().Id-1), result{Out: "1\n"})
}

func gitFollows(w *world) {
	const describe = "git status --short --branch; git log -1 --format='%H %s'"
	w = w.inNewTree("echo 1 >a; echo 1 >b; git config user.name me; git config user.email me@example.org" + commitAll)
	s := w.startLiveShell()
	for _, step := range []string{"echo 2 >a", "git add a", "git commit -qm two",
		"git switch -qc topic/x; git rm -q b; git commit -qm three", "git switch -q -"} {
		w.editTree(step)
		s.expectLine(describe, w.runScript(describe).Out)
	}
	s.expectLine("echo 3 >b", "")
	w.editTree("git commit -qm four --allow-empty")
	s.expectLine("git status --short", " M b\n")
	s.expectLine("git -c user.name=a -c user.email=a@example.org commit -qm theirs --allow-empty", "")
	w.editTree("git commit -qm five --allow-empty")
	s.expectLine("git log -1 --format=%s", "theirs\n")
	s.expectEnd("git does not follow yours: the command has moved HEAD", "its changes to \"b\" do not come back", "commits and stashes do not come back")
}

func savesWinInLiveCommand(w *world) {
	w = w.inNewTree("mkdir dir; for name in a deleted same dir/saved dir/other; do echo 1 >$name; done")
	s := w.startLiveShell()
	s.expectLine("echo theirs | tee a same >new; rm -r deleted dir", "")
	w.awaitNextTick()
	w.editTree("for name in a new deleted dir/saved; do echo mine >../saved; mv ../saved $name; done; touch same")
	s.expectLine("cat a new deleted dir/* same", "mine\nmine\nmine\nmine\n1\n")
	s.expectEndWith("weir: deleted dir/other;")
	said := s.errs.String()
	if got := w.readCopies(said, "a") + w.readCopies(said, "new") + w.readCopies(said, "same"); got != strings.Repeat("theirs\n", 3) {
		w.Errorf("the copies have %q; weir has said %q", got, said)
	}
	w.expect("weir exec -- cat a dir/saved", result{Out: "mine\nmine\n"})
}

// datesSuitLocalMake runs each sequence of steps twice: through weir shell, and in a plain local
// directory. A local make must then rebuild the same files in both.
func datesSuitLocalMake(w *world) {
	const makefile = `out: gen hand list; cat $^ >$@\ngen: src; cp src gen\nlist: dir; ls dir >list\n`
	const setup = `mkdir dir; touch dir/a dir/b; echo 1 | tee src hand other >/dev/null; echo out >.gitignore; printf '` + makefile + `' >Makefile; make -s`
	const build = "make; cat out"
	for _, history := range []struct {
		steps     []string // steps that begin with "> " are typed into the shell
		backdated string
	}{
		{steps: []string{"rm out", "make -s", "> echo 2 >hand"}},
		{steps: []string{"echo 2 >src", "touch out", "> make -s gen"}},
		{steps: []string{"echo 2 >src", "> make -s gen", "echo 3 >src", "> echo 2 >hand"}, backdated: "gen"},
		{steps: []string{"rm out", "make -s", "> echo 2 >hand", "mv other renamed"}, backdated: "hand"},
		{steps: []string{"> echo 2 >gen", "echo 3 >src", "mv src away", "mv away src"}, backdated: "gen"},
		{steps: []string{"rm dir/a", "> make -s list", "rm dir/b"}, backdated: "list"},
	} {
		remote, local := w.inNewTree(setup), w.inNewTree(setup)
		s := remote.startLiveShell()
		for _, step := range history.steps {
			remote.awaitNextTick()
			line, isRemote := strings.CutPrefix(step, "> ")
			local.editTree(line)
			if isRemote {
				s.expectLine(line, "")
			} else {
				remote.editTree(line)
				s.expectLine("true", "")
			}
		}
		remote.awaitNextTick()
		s.expectEnd("changed")
		_, rest, _ := strings.Cut(s.errs.String(), "the command wrote ")
		if backdated, _, _ := strings.Cut(rest, " without your latest edits"); backdated != history.backdated {
			w.Errorf("after %q, weir has said %q", history.steps, &s.errs)
		}
		if got, want := remote.runScript(build), local.runScript(build); got != want {
			w.Errorf("after %q\n got %+v\nwant %+v", history.steps, got, want)
		}
	}
}

// awaitNextTick waits until the file system's clock has advanced, so that new files are newer than
// all existing ones.
func (w *world) awaitNextTick() {
	w.editTree("cd $SHARED; touch tick; until touch tock; [ tock -nt tick ]; do :; done")
}

func commandsModeStays(w *world) {
	w = w.inNewTree("echo echo 1 >a")
	s := w.startLiveShell()
	s.expectLine("chmod +x a", "")
	w.saveFile("a", "echo 2\n")
	s.expectLine("./a", "2\n")
	s.expectEnd("changed a")
	w.expect("./a", result{Out: "2\n"})
}

func bothVersionsStayWithoutCopy(w *world) {
	w = w.inNewTree("echo 1 >a; echo 1 >b")
	s := w.startPipedShell("shell")
	finish := s.beginLine("truncate -s 65M a; rm b; mkdir b; touch b/in")
	w.editTree("for name in a b; do echo mine >../saved; mv ../saved $name; done")
	finish()
	// Wait at the prompt. On a busy machine, quick lines would each come before the worker has read the large file.
	w.WaitUntil("the write-back", func() bool { return s.errs.Contains("skipped b/in") })
	s.expectDifference(`"a", "b", "b/in": your version has not replaced`)
	// Restoring the old content must not let the command's earlier change come back.
	w.saveFile("a", "1\n")
	s.expectDifference(`"a", "b", "b/in"`)
	s.expectLine("rm -r a b", "")
	s.expectLine("cat a b", "1\nmine\n")
	s.expectEndWith("too large to copy")
	w.expect("cat a b", result{Out: "1\nmine\n"})
}

func silentWritesArrive(w *world) {
	w = w.inNewTree("echo 1 >a; ln a ../other-name")
	s := w.startPipedShell("shell")
	w.editTree("echo 2 >../other-name")
	// Retry: when lines follow each other quickly, weir checks for edits only before some of them.
	w.WaitUntil("the edit", func() bool {
		s.expectLine(fmt.Sprintf("cp a %s/seen", w.shared), "")
		seen, _ := os.ReadFile(filepath.Join(w.shared, "seen"))
		return string(seen) == "2\n"
	})
	w.Must(os.Rename(w.tree, w.tree+".old"))
	w.Must(exec.Command("cp", "-a", w.tree+".old", w.tree).Run())
	s.expectLine("true", "")
	w.saveFile("new", "3\n")
	s.expectLine("cat new", "3\n")
	w.Must(s.lines.Close())
	awaitExitCode(s.cmd)
}

func ignoredFileIsDeleted(w *world) {
	w = w.inNewTree("echo 1 >a")
	s := w.startPipedShell("shell")
	w.saveFile(".gitignore", "a\n")
	s.expectLine("ls", "a\n")
	w.editTree("rm a")
	s.expectLine("ls", "")
	s.expectEnd("left a alone on the worker: git now ignores it")
}

func outputsOfDeletedDirsStayAway(w *world) {
	w = w.inNewTree("mkdir web api; echo out >web/.gitignore; echo 1 >api/a; echo /api/out >.gitignore")
	s := w.startLiveShell()
	s.expectLine("mkdir web/out; touch web/out/o api/out api/work", "")
	w.editTree("rm -r web")
	s.expectLine("true", "")
	w.editTree("mv api proto; echo /proto/out >.gitignore")
	s.expectEnd("left web alone", "left api alone", `git no longer ignores "api/out" and 1 more`, "made api/work;")
	w.expect("weir exec -- sh -c 'echo * api/*'", result{Out: "api proto api/out api/work\n", Err: `lost the ignored files in "web"`})
}

func gitFollowsAfterGC(w *world) {
	w = w.inNewTree("echo 1 >a; git switch -qc topic/x" + commitAll)
	s := w.startPipedShell("shell")
	s.expectLine("git gc -q", "")
	w.editTree("git commit -qm two --allow-empty")
	s.expectLine("git log -1 --format=%s", "two\n")
	s.expectEnd()
}

func poppedStashIsNoCommit(w *world) {
	const stashAndPop = "git -c user.name=a -c user.email=a@example.org stash -q; git stash pop -q"
	w = w.inNewTree("echo 1 >a" + commitAll)
	s := w.startLiveShell()
	s.expectLine("echo 2 >a; "+stashAndPop, "")
	s.expectEnd("changed a;")
	s = w.startLiveShell()
	s.expectLine(stashAndPop, "")
	s.expectEnd()
	s = w.startLiveShell()
	s.expectLine("echo 3 >a; "+stashAndPop+"; git add a", "")
	s.expectEnd("changed a;", "your index lacks what the command has staged")
}

func editsFollowNoLink(w *world) {
	w = w.inNewTree("mkdir dir; echo 1 >dir/a; echo 1 >b")
	s := w.startPipedShell("shell", "--no-write-back")
	s.expectLine(fmt.Sprintf("mv dir %s/outside; ln -s %[1]s/outside dir; ln -sf dir/a b", w.shared), "")
	w.editTree("echo 2 >dir/new; echo 2 >b")
	s.expectLine(fmt.Sprintf("ls dir/; cat b %s/outside/*", w.shared), "new\n2\n1\n")
	s.expectEndWith("your save replaces")
}

// watchersSeeEdits checks that an inotify watcher on the worker sees the user's edits, even while
// unread standard input is pending.
func watchersSeeEdits(w *world) {
	testenv.Need(w, "python3", "python3")
	const watcher = `import ctypes, os, struct
libc = ctypes.CDLL(None)
fd = libc.inotify_init()
libc.inotify_add_watch(fd, b".", 0x3ca)
reader = open("a") # so it cannot be overwritten
isMoved = False
print("up", flush=True)
while True:
    events = os.read(fd, 4096)
    while events:
        _, mask, _, size = struct.unpack_from("iIII", events)
        name, events = events[16:16+size].rstrip(b"\0").decode(), events[16+size:]
        isMoved = isMoved or mask == 0x80
        if not isMoved: continue
        print({2: "modify", 8: "close_write", 0x80: "moved_to"}.get(mask, mask), name, open(name).read().strip(), flush=True)
        if mask == 8: exit()`
	w = w.inNewTree("echo 1 >a")
	c, out := w.command(w.Binary, "exec", "--live", "--", "python3", "-c", watcher), &weirtest.Buffer{}
	c.Stdin, c.Stdout, c.Stderr = strings.NewReader(strings.Repeat("unread\n", 1<<20)), out, out
	w.Must(c.Start())
	w.WaitUntil("the watcher", func() bool { return startLine.MatchString(out.String()) })
	w.editTree("echo 2 >../saved; mv ../saved a")
	if code := awaitExitCode(c); code != 0 || dropDelayNotices(out.String()) != "up\nmoved_to a 2\nmodify a 2\nclose_write a 2\n" {
		w.Errorf("exit code %d and %q", code, out)
	}
}

// editsKeepInodes checks that an edit updates the worker's file in place. Watchers of single files,
// such as node --watch, depend on that.
func editsKeepInodes(w *world) {
	w = w.inNewTree("echo longer >a; echo 1 >linked; echo 1 >open")
	s := w.startPipedShell("shell", "--no-write-back")
	s.expectLine("inode=$(ls -i a); ln linked ~/other-name; exec 3<open", "")
	w.editTree("for name in a linked open; do echo 2 >../saved; mv ../saved $name; done")
	s.expectLine(`test "$inode" = "$(ls -i a)" && cat a linked open ~/other-name - <&3`, "2\n2\n2\n1\n1\n")
	s.expectEnd()
}

func secondShellWaitsForEdits(w *world) {
	w = w.inNewTree("echo 1 >a; echo 1 >b")
	first := w.startPipedShell("shell", "--no-write-back")
	job := fmt.Sprint(w.findLastJob().Id)
	second := w.startPipedShell("shell", job)
	for i := range 20 {
		w.saveFile("a", fmt.Sprintln(i))
		second.expectLine("cat a", fmt.Sprintln(i))
	}
	second.expectLine("echo theirs >b", "")
	second.expectDifference(`"b": nothing comes back with --no-write-back`)
	first.expectDifference(`"b"`)
	w.expect("seq 300000 | weir exec --job "+job+" -- wc -l", result{Out: "300000\n", Err: differenceNotice})
	w.editTree("echo mine >../saved; mv ../saved b")
	second.expectLine("cat b", "mine\n")
	second.expectEnd()
	first.expectEnd("your save replaces the command's change to b;")
}

func secondTerminalNamesItsWait(w *world) {
	w = w.inNewTree("echo old >a")
	first := w.startPipedShell("shell")
	job := fmt.Sprint(w.findLastJob().Id)
	t := w.startBash("--job", job)
	w.Must(first.cmd.Process.Signal(syscall.SIGSTOP))
	defer func() { _ = first.cmd.Process.Signal(syscall.SIGCONT) }()
	w.WaitUntil("the first client to stop", func() bool { return isStopped(first.cmd.Process.Pid) })
	w.saveFile("a", "new\n")
	resumed := w.startOnTerminal(w.Binary, "exec", "--job", job, "--", "sh", "-c", "read name; cat $name")
	interrupted := w.startOnTerminal(w.Binary, "exec", "--job", job, "--", "touch", "interrupted")
	escaped := w.startOnTerminal(w.Binary, "shell", job)
	t.typeAndAwait("touch dropped\r", "your line waits for your edits from the job's first terminal")
	t.typeAndAwait("\x03", prompt)
	resumed.typeAndAwait("", "the command waits for your edits")
	resumed.typeAndAwait("a\r", "")
	interrupted.typeAndAwait("", "the command waits for your edits")
	interrupted.typeAndAwait("\x03", "")
	interrupted.expectExit(128 + int(syscall.SIGINT))
	escaped.typeAndAwait("", "Ctrl-C leaves")
	escaped.typeAndAwait("touch escaped\r~.", "disconnected")
	escaped.expectExit(255)
	w.Must(first.cmd.Process.Signal(syscall.SIGCONT))
	resumed.typeAndAwait("", "new")
	resumed.expectExit(0)
	t.typeAndAwait("echo $(ls) $(cat a).\r", "a new.")
	t.typeAndAwait("exit\r", "")
	t.expectExit(0)
	first.expectEnd()
}

// isStopped reports whether all threads of a process have stopped.
func isStopped(pid int) bool {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid)) // the pattern is valid
	return !slices.ContainsFunc(threads, func(file string) bool {
		stat, _ := os.ReadFile(file) // the thread may have ended
		return !strings.Contains(string(stat), ") T ")
	})
}

func keysPassHeldLine(w *world) {
	w = w.inNewTree("echo old >a")
	t := w.startBash("--live")
	w.saveFile("a", "first edit\n")
	t.typeAndAwait("cat a\r", "first edit")
	worker := w.workers["w1"].Pid()
	w.Must(syscall.Kill(worker, syscall.SIGSTOP))
	defer func() { _ = syscall.Kill(worker, syscall.SIGCONT) }()
	w.WaitUntil("the worker to stop", func() bool { return isStopped(worker) })
	w.saveFile("a", "second edit\n")
	t.typeAndAwait("touch dropped\r", "Ctrl-C drops it")
	t.typeAndAwait("\x03", "")
	t.typeAndAwait("\r", "Ctrl-C drops it")
	w.Must(syscall.Kill(worker, syscall.SIGCONT))
	t.typeAndAwait("", "^C")
	t.typeAndAwait("", prompt)
	t.typeAndAwait("echo $(ls) $(cat a).\r", "a second edit.")
	t.typeAndAwait("exit\r", "")
	t.expectExit(0)
}

func failedEditsAreReported(w *world) {
	w = w.inNewTree("echo 1 >a")
	s := w.startPipedShell("shell")
	w.editTree("truncate -s 100G ../huge; mv ../huge .; echo 2 >a")
	s.expectLine("ls", "a\n")
	w.editTree("rm huge")
	s.expectLine("cat a", "2\n")
	s.expectEndWith("your edits do not reach the command: the total size of the files exceeds the limit", "your edits reach the command again")
}

func unseenEditsAreNamed(w *world) {
	w = w.inNewTree("echo 1 >a; echo 1 >b; echo 1 >c; echo '*.log' >.gitignore")
	s := w.startPipedShell("exec", "sh")
	w.editTree("echo 2 >a; touch b my.log; echo 1 >new")
	s.expectLine("cat a; echo 2 >c", "1\n")
	s.expectEnd("did not see your later edits of a new; --live sends them", "the command wrote c without your latest edits")
	w.expect("weir exec -- cat a >result; cat result", result{Out: "2\n"})
}

func secretsNeedAllowShell(w *world) {
	w = w.inNewTree("echo 1 >a; echo hidden-value >../secret")
	w.expect("weir exec --live --secret s:../secret -- true", result{Code: 255, Err: "a job with secrets gets no edits"})
}

func TestLiveEditsSurviveFailover(t *testing.T) {
	t.Parallel()
	w := startWorld(t, 3, 1).inNewTree("echo 0 >a")
	network := w.routeThroughProxies()
	s := w.startPipedShell("shell")
	w.editTree("head -c 20M /dev/urandom >large")
	network.setDown(false)
	w.killLeader()
	w.saveFile("a", "1\n")
	s.expectLine("cat a; cksum large", w.runScript("cat a; cksum large").Out)
	s.expectEnd()
}
