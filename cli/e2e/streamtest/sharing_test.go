//go:build linux && !quick

package streamtest

import (
	"cmp"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/creack/pty"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

// These tests run a second command in the workspace of a first. The worker has only one slot, which
// the first command holds.
func TestSecondCommands(t *testing.T) {
	t.Parallel()
	startWorld(t, 1, 1).runSubtests(map[string]func(*world){
		"own job":         secondCommandIsAJobOfItsOwn,
		"outlasts":        secondCommandOutlastsTheShell,
		"cancelled":       cancelledChangesStayAway,
		"server's stop":   stoppedServerSparesLaterCommands,
		"suspended":       suspendedClientDelaysNobody,
		"restored file":   restoredFileReachesTheShell,
		"pre-commit hook": hookSeesItsOwnIndex,
		"watcher":         plainCommandKeepsTheWorkspaceOpen,
		"staged":          commandDoesNotStartOnAnothersIndex,
		"shell's git":     joiningCommandGetsUsersGit,
		"overlap":         laterCommandKeepsItsChanges,
		"others are told": cancellationIsToldToOthers,
		"resized window":  resizedShellTakesNothing,
	})
}

func secondCommandIsAJobOfItsOwn(w *world) {
	w = w.inNewTree("echo deps >.gitignore; mkdir sub; echo 1 >sub/a")
	s := w.startLiveShell()
	s.expectLine("mkdir deps; echo lib >deps/lib; echo server >generated", "")
	first := w.findLastJob().Id
	w.expect(`echo 2 >sub/a; cd sub; echo in | weir exec --env WHO=me -- sh -c 'cat - a ../deps/lib; echo $WHO $WEIR_JOB_ID; echo 3 >a; exit 5'`,
		result{Out: fmt.Sprintf("in\n2\nlib\nme %d\n", first+1), Code: 5, Err: "changed sub/a;"})
	w.expect(fmt.Sprintf("cat sub/a; test ! -e generated && weir logs %d | grep -c 'shared with job %d'", first+1, first), result{Out: "3\n1\n"})
	w.expect(`weir exec --artifact deps/out -- sh -c 'echo made >deps/out' 2>/dev/null; cat deps/out`, result{Out: "made\n"})
	s.expectEnd("made generated")
	w.expect("weir exec -- cat deps/lib sub/a", result{Out: "lib\n3\n"})
}

func secondCommandOutlastsTheShell(w *world) {
	w = w.inNewTree("echo deps >.gitignore; echo 1 >a")
	first := w.startPipedShell("shell")
	first.expectLine("echo lib >deps", "")
	second := w.startPipedShell("shell")
	second.expectLine("echo 1 >begun", "")
	// Wait for the write-back. Otherwise the worker may still consider the second shell busy, and
	// attribute the next line's change to it.
	w.awaitFile("begun", "1\n")
	first.expectLine("echo 2 >a", "")
	first.expectEnd("changed a;")
	w.saveFile("b", "new\n")
	second.expectLine("cat a b deps", "2\nnew\nlib\n")
	w.expect("weir exec -- cat deps", result{Out: "lib\n"})
	second.expectEnd("made begun")
	w.expect("weir exec -- cat a deps", result{Out: "2\nlib\n"})
}

func cancelledChangesStayAway(w *world) {
	w = w.inNewTree("for name in edited kept undone; do echo 1 >$name; done")
	s := w.startPipedShell("shell")
	s.awaitPrompt()
	command, output := w.startSleeper("echo half | tee edited kept undone >/dev/null")
	s.expectLine("echo 1 >early", "")
	s.awaitWriteBack("early", "1\n")
	w.Must(command.Process.Signal(syscall.SIGINT))
	if code := awaitExitCode(command); code != 130 || !strings.Contains(output.String(), `changes to "edited" and 2 more do not come back`) {
		w.Errorf("exit code %d and %q", code, output)
	}
	s.expectLine("echo 1 >late", "")
	w.awaitFile("late", "1\n")
	const warning = "git or a stopped command may have made that change"
	w.expect("cat edited kept undone; echo mine >edited; weir exec -- cat edited", result{Out: "1\n1\n1\nmine\n", Err: warning})
	s.expectLine("touch kept", "")
	w.awaitFile("kept", "half\n")
	s.expectEndWith(warning)
	w.expect("cat undone; weir exec -- cat edited kept undone", result{Out: "1\nmine\nhalf\n1\n", Err: "are undone"})
}

func stoppedServerSparesLaterCommands(w *world) {
	w = w.inNewTree("echo 1 >a")
	server, _ := w.startSleeper("echo 1 >generated", "--live")
	second := w.startLiveShell()
	second.expectLine("echo 2 >a", "")
	w.Must(server.Process.Signal(syscall.SIGINT))
	awaitExitCode(server)
	second.expectEnd("changed a;")
	w.expect("ls; cat a", result{Out: "a\n2\n"})
}

func suspendedClientDelaysNobody(w *world) {
	w = w.inNewTree("echo 1 >a; echo 1 >old")
	s := w.startPipedShell("shell")
	s.expectLine("true", "") // wait until the shell's first delivery of edits is done
	w.Must(s.cmd.Process.Signal(syscall.SIGSTOP))
	w.WaitUntil("the shell's client to stop", func() bool { return isStopped(s.cmd.Process.Pid) })
	w.expect("echo 2 >a; mv old new; weir exec -- sh -c 'ls; cat a'; echo 1 >a; mv new old", result{Out: "a\nnew\n2\n"})
	w.Must(s.cmd.Process.Signal(syscall.SIGCONT))
	s.expectLine("ls; cat a", "a\nold\n1\n")
	s.expectEnd()
}

func restoredFileReachesTheShell(w *world) {
	w = w.inNewTree("echo 1 >a" + commitAll)
	s := w.startPipedShell("shell")
	w.expect(`weir exec -- sh -c 'echo 2 | tee a >b' && git checkout -q a && rm b`, result{Err: "changed a; made b;"})
	s.expectLine("ls; cat a", "a\n1\n")
	s.expectEnd()
	w.expect("git status --short", result{})
}

func hookSeesItsOwnIndex(w *world) {
	w = w.inNewTree("echo deps >.gitignore; echo 1 >a; echo 1 >b" + commitAll)
	s := w.startPipedShell("shell")
	s.expectLine("echo 1 >deps", "")
	const hook = `weir exec -- sh -c "touch $SHARED/hook; until [ ! -e $SHARED/hook ]; do sleep 0.05; done; git diff --cached --name-only; git show :a; cat deps; false" >.git/seen`
	w.editTree("echo '" + hook + "' >.git/hooks/pre-commit; chmod +x .git/hooks/pre-commit; echo 2 | tee a >b")
	commit := w.command("git", "commit", "-qm", "two", "a")
	w.Must(commit.Start())
	w.WaitUntil("the hook", func() bool { return isPresent(w.shared + "/hook") })
	s.expectLine("true", "")
	w.expect("weir exec -- rm $SHARED/hook", result{Err: "what your running git hook sees"})
	awaitExitCode(commit)
	w.expect("cat .git/seen", result{Out: "a\n2\n1\n"})
	s.expectLine("git status --short", " M a\n M b\n")
	s.expectEnd("what your running git hook sees")
}

// startWaiter starts weir exec without --live. The command runs script and then waits for the end
// of its input.
func (w *world) startWaiter(script string) *pipedShell {
	s := w.startPipedShell("exec", "sh")
	s.expectLine(script, "")
	return s
}

// A plain command takes along what a later one has written so far, but leaves it to a later shell.
func laterCommandKeepsItsChanges(w *world) {
	w = w.inNewTree("echo 1 >a")
	w.startSleeper("", "--live")
	test := w.startWaiter("true")
	formatter := w.startWaiter("echo half >a")
	test.expectEnd("changed a;")
	formatter.expectLine("echo formatted >a", "")
	formatter.expectEnd("changed a;")
	w.expect("cat a", result{Out: "formatted\n"})

	test = w.startWaiter("true")
	s := w.startPipedShell("shell")
	s.awaitPrompt()
	_, err := fmt.Fprintln(s.lines, "echo 2 >a; echo busy; sleep 600")
	w.Must(err)
	w.WaitUntil("the shell's line", func() bool { return strings.Contains(s.out.String(), "busy") })
	test.expectEndWith(`the changes to "a" come back with those of another command`)
	w.expect("cat a", result{Out: "formatted\n"})
}

func cancellationIsToldToOthers(w *world) {
	w = w.inNewTree("echo 1 >a")
	w.startSleeper("", "--live")
	test := w.startWaiter("true")
	generator := w.startWaiter("echo 2 >a")
	w.Must(test.cmd.Process.Signal(syscall.SIGINT))
	awaitExitCode(test.cmd)
	generator.expectFailure(`the command exited with 0, but the changes to "a" do not come back`)
	w.expect("cat a", result{Out: "1\n"})
}

func plainCommandKeepsTheWorkspaceOpen(w *world) {
	w = w.inNewTree("echo deps >.gitignore")
	server := w.startLiveShell()
	watcher := w.startWaiter("echo lib >deps")
	server.expectEnd()
	w.expect("weir exec -- cat deps", result{Out: "lib\n"})
	watcher.expectEnd()
}

func commandDoesNotStartOnAnothersIndex(w *world) {
	w = w.inNewTree("echo 1 >a" + commitAll)
	w.startSleeper("", "--live")
	server := w.findLastJob().Id
	w.expect("echo 2 >a; weir exec -- git add a 2>/dev/null", result{})
	w.expect("weir exec -- echo started", result{Code: 255, Err: fmt.Sprintf(`what is staged of "a": end job %d, then run`, server)})
	w.expect("git add a", result{})
	w.WaitUntil("the worker to get the user's index", func() bool { return w.runScript("weir exec -- git diff --quiet") == result{} })
}

func joiningCommandGetsUsersGit(w *world) {
	const describe = "git diff --cached --name-only; git tag"
	w = w.inNewTree("echo 1 | tee a >b" + commitAll + "; git tag mine; echo 2 | tee a >b; git add a")
	s := w.startPipedShell("shell")
	s.expectLine("git reset -q; git add b; git tag -d mine >/dev/null; git tag shells", "")
	expectUsersGit := func() {
		var got result
		w.WaitUntil("the worker to see the prompt", func() bool {
			got = w.runScript("weir exec -- sh -c '" + describe + "'")
			return !strings.Contains(got.Err, "or wait for its prompt")
		})
		if got != (result{Out: "a\nmine\n"}) {
			w.Errorf("the joining command gets %+v", got)
		}
	}
	expectUsersGit()
	s.expectLine(describe, "b\nshells\n")

	// The shell does not wait for its own index.
	expectUsersGit()
	command := w.startWaiter("true")
	s.expectLine(describe, "b\nshells\n")
	command.expectEndWith(differenceNotice + `what is staged of "a", "b", and in "refs/tags/mine", "refs/tags/shells"`)
	s.expectEnd()
}

// A command that cannot share the shell's workspace gets a spare one. Later commands must not use
// the spare workspace.
func TestSpareWorkspaceDoesNotReplaceTheShells(t *testing.T) {
	t.Parallel()
	w := startWorld(t, 1, 1).inNewTree("echo deps >.gitignore")
	s := w.startPipedShell("shell")
	w.startWorker("w2", 1)
	w.expect("weir exec --no-write-back --prepare 'echo old >deps' -- cat deps", result{Out: "old\n", Err: jobkind.NotSharedNotice})
	s.expectLine("echo new >deps", "")
	s.expectEnd()
	w.expect("weir exec -- cat deps", result{Out: "new\n"})
}

func resizedShellTakesNothing(w *world) {
	w = w.inNewTree("echo 1 >a")
	t := w.startOnTerminal(w.Binary, "shell")
	t.typeAndAwait("PS1=rea''dy'> '\r", prompt)
	t.typeAndAwait(outlastLineDelay+"; touch settled\r", prompt)
	w.WaitUntil("the worker to see the prompt", func() bool { return isPresent(w.tree + "/settled") })
	command := w.startWaiter("echo half >a")
	w.Must(pty.Setsize(t.device, &pty.Winsize{Rows: 40, Cols: 132}))
	w.expect("sleep 2.5; cat a", result{Out: "1\n"}) // the worker checks an idle shell once a second
	command.expectEnd("changed a;")
	t.typeAndAwait("exit\r", "")
	t.expectExit(0)
}

func TestCommandsThatDoNotShare(t *testing.T) {
	t.Parallel()
	w := startWorld(t, 1, 3).inNewTree("echo deps >.gitignore; echo one >$SHARED/one; echo two >$SHARED/two" + commitAll)
	const same = "--allow-shell --secret key:$SHARED/one "
	const commit = "git -c user.name=a -c user.email=a@localhost commit -q --allow-empty -m one"
	var s *pipedShell
	var job uint64
	for _, c := range []struct {
		line, flags, why string
		replaces         bool // the command's workspace becomes the main one
	}{
		{flags: "--allow-shell --secret key:$SHARED/two", why: "their secrets or credentials differ"},
		{flags: "--secret key:$SHARED/one", why: "it has secrets without --allow-shell"},
		{flags: same + "--no-write-back", why: "it has --no-write-back"},
		{why: "their secrets or credentials differ", replaces: true},
		{flags: same + "--prepare true", why: "its prepare has not run there", replaces: true},
		{flags: same + "--fresh", why: "it has --fresh", replaces: true},
		{line: commit, flags: same, why: "HEAD or the stash has moved there", replaces: true},
	} {
		if s == nil {
			s = w.startPipedShell("shell", "--allow-shell", "--secret", "key:"+w.shared+"/one")
			job = w.findLastJob().Id
		}
		s.expectLine("echo 1 >deps; "+cmp.Or(c.line, "true"), "")
		got := w.runScript("weir exec " + c.flags + " -- test ! -e deps")
		if got.Code != 0 || !strings.Contains(got.Err, jobkind.DescribeNotSharing(job, c.why)) || strings.Count(got.Err, fmt.Sprint("job ", job)) != 1 {
			t.Errorf("%s: %+v, want one line with %q", c.flags, got, c.why)
		}
		if !c.replaces {
			w.expect("weir exec "+same+"-- sh -c 'ls deps; wc -c <$WEIR_SECRETS/key'", result{Out: "deps\n4\n"})
			continue
		}
		w.expect("weir exec "+same+"-- test ! -e deps", result{})
		s.expectEndWith()
		s = nil
	}
}

// checkSharedHomeAndNetwork checks that commands in one workspace share their home directory and
// network. The first command runs a web server, and ends before the last command does.
func checkSharedHomeAndNetwork(w *world, flags string) {
	w = w.inNewTree("echo page >index.html")
	first := w.startPipedShell(append([]string{"shell"}, strings.Fields(flags)...)...)
	first.expectLine("mkdir -p ~; echo home >~/file; "+
		"busybox httpd -fp 127.0.0.1:8123 & until busybox nc 127.0.0.1 8123 </dev/null 2>/dev/null; do sleep 0.1; done", "")
	w.expect("weir exec "+flags+" -- sh -c 'cat ~/file; busybox wget -qO- 127.0.0.1:8123 | tee copy'; cat copy",
		result{Out: "home\npage\npage\n", Err: "made copy"})
	second := w.startPipedShell(append([]string{"shell"}, strings.Fields(flags)...)...)
	first.expectLine("kill $!", "")
	first.expectEnd()
	if strings.Contains(flags, "--service") {
		second.expectLine("busybox wget -qO- db:81/etc/hosts | grep -c db", "1\n")
	}
	second.expectLine("echo later >>~/file", "")
	second.expectEnd()
	w.expect("weir exec "+flags+" -- sh -c 'cat ~/file'", result{Out: "home\nlater\n"})
}

func TestSharingInEveryEngine(t *testing.T) {
	testenv.NeedRoot(t)
	for _, name := range []string{"runc", "slirp4netns", "busybox"} {
		testenv.Need(t, name, name)
	}
	w := startWorld(t, 1, 1)
	w.startWorker("isolated", 1, "--allow-sandbox", "--registry-mirror",
		"docker.io=http://"+enginetest.ServeBusybox(t), "--label", "engine=isolated", "--isolate")
	const service = " --service db=busybox --service-port db:81 --service-arg db:httpd --service-arg db:-fp81"
	w.runSubtests(map[string]func(*world){
		"host": func(w *world) {
			checkSharedHomeAndNetwork(w, "--label engine=isolated --network private --memory 256MiB")
		},
		"container": func(w *world) {
			checkSharedHomeAndNetwork(w, "--label engine=isolated --image busybox --user 1000"+service)
		},
		"a brief run with a service": func(w *world) {
			w = w.inNewTree("touch a")
			for range 2 { // an image that the worker has is logged differently
				t := w.startOnTerminal("sh", "-c", "exec weir run --label engine=isolated --image busybox"+service+" -- echo built")
				t.typeAndAwait("", "succeeded on")
				t.expectExit(0)
				if shown := t.shown.String(); strings.Count(shown, "\n") > 5 {
					w.Errorf("a successful run shows\n%s", shown)
				}
			}
		},
		"the first job cannot choose what the worker mounts": func(w *world) {
			w = w.inNewTree("touch a")
			s := w.startPipedShell("shell", "--label", "engine=isolated")
			s.expectLine("(cd ..; mv isolation away; mkdir isolation; ln -s /etc isolation/var-tmp)", "")
			w.expect("weir exec --label engine=isolated -- ls /var/tmp", result{})
			s.expectEnd()
		},
	})
}

func TestSharingSurvivesFailover(t *testing.T) {
	t.Parallel()
	w := startWorld(t, 3, 1).inNewTree("echo deps >.gitignore; echo 1 >a")
	first := w.startPipedShell("shell")
	first.expectLine("echo lib >deps", "")
	second := w.startLiveShell()
	second.expectLine("echo 2 >a", "")
	w.killLeader()
	second.expectEnd("changed a;")
	w.expect("weir exec -- cat a deps", result{Out: "2\nlib\n"})
	first.expectEnd()
}
