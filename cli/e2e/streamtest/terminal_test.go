//go:build linux && !quick

package streamtest

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/creack/pty"
	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// terminal is a pseudo-terminal with a program on it.
type terminal struct {
	w        *world
	cmd      *exec.Cmd
	keys     *os.File // the master side, where the user types and reads
	device   *os.File // the slave side, which the program uses
	settings unix.Termios
	shown    weirtest.Buffer
	seen     int // how much of shown the test has matched
}

// openTerminal starts a program on a terminal of 30 rows and 100 columns. Nobody reads its output yet.
func (w *world) openTerminal(name string, args ...string) *terminal {
	keys, device, err := pty.Open()
	w.Must(err)
	w.Must(pty.Setsize(keys, &pty.Winsize{Rows: 30, Cols: 100}))
	// Make the file non-blocking, because Go can close only a non-blocking file during a read.
	own, err := unix.FcntlInt(keys.Fd(), unix.F_DUPFD_CLOEXEC, 0)
	w.Must(err)
	w.Must(syscall.SetNonblock(own, true))
	w.Must(keys.Close())
	t := &terminal{w: w, cmd: w.command(name, args...), keys: os.NewFile(uintptr(own), "terminal"), device: device}
	t.settings = t.readSettings()
	t.cmd.Stdin, t.cmd.Stdout, t.cmd.Stderr = device, device, device
	t.cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	w.Must(t.cmd.Start())
	w.Cleanup(func() { _ = t.cmd.Wait(); t.keys.Close(); device.Close() })
	return t
}

func (w *world) startOnTerminal(name string, args ...string) *terminal {
	t := w.openTerminal(name, args...)
	go io.Copy(&t.shown, t.keys) // ends when the terminal is closed
	w.Cleanup(func() {
		if w.Failed() {
			w.Logf("on the terminal: %q", &t.shown)
		}
	})
	return t
}

func (t *terminal) readSettings() unix.Termios {
	settings, err := unix.IoctlGetTermios(int(t.device.Fd()), unix.TCGETS)
	t.w.Must(err)
	return *settings
}

// typeAndAwait types keys, and waits until text appears after the previously awaited text.
func (t *terminal) typeAndAwait(keys, text string) {
	t.w.Helper()
	_, err := t.keys.WriteString(keys)
	t.w.Must(err)
	pattern := regexp.MustCompile(strings.ReplaceAll(regexp.QuoteMeta(text), " ", `(?: |\r\n  )`)) // weir wraps its messages at spaces
	t.w.WaitUntil(fmt.Sprintf("%q on the terminal", text), func() bool {
		match := pattern.FindStringIndex(t.shown.String()[t.seen:])
		if match != nil {
			t.seen += match[1]
		}
		return match != nil
	})
}

// expectExit waits for the program to exit. It checks the exit code, and that the terminal's
// settings were restored.
func (t *terminal) expectExit(want int) {
	t.w.Helper()
	if code := awaitExitCode(t.cmd); code != want {
		t.w.Errorf("exit code %d, want %d", code, want)
	}
	if now := t.readSettings(); now != t.settings {
		t.w.Errorf("the terminal's settings are %+v, and were %+v", now, t.settings)
	}
}

const (
	prompt          = "ready> "
	alternateScreen = "\x1b[?1049h"
	normalScreen    = "\x1b[?1049l"
)

func (w *world) startBash(flags ...string) *terminal {
	t := w.startOnTerminal(w.Binary, append(append([]string{"exec"}, flags...), "--", "env", "PS1="+prompt, "bash", "--norc")...)
	t.typeAndAwait("", prompt)
	return t
}

func TestTerminal(t *testing.T) {
	t.Parallel()
	testenv.Slow(t, "runs a cluster as processes")
	testenv.Need(t, "less", "less")
	testenv.Need(t, "vim", "vim")
	startWorld(t, 1, 2).runSubtests(map[string]func(*world){
		"bash": testBash, "time-limit": testTimeLimitNotice, "less": testLess, "vim": testVim, "flags": testTerminalFlags, "signal": testSignalRestoresTerminal,
		"closed": testClosedTerminal, "escape": testEscape, "shared": testSharedTerminal, "suspend": testSuspend, "suspend-alone": testSuspendWithoutShell,
		"overlapping": testOverlappingCommands,
	})
}

func testBash(w *world) {
	t := w.startBash()
	t.typeAndAwait("echo $TERM $(stty size)\r", "xterm 30 100")
	w.Must(pty.Setsize(t.device, &pty.Winsize{Rows: 40, Cols: 132}))
	t.typeAndAwait("until [ \"$(stty size)\" = '40 132' ]; do sleep 0.05; done; echo resized-$?\r", "resized-0")
	t.typeAndAwait("echo \"$PWD/sub/file\"\r", w.tree+"/sub/file")
	t.typeAndAwait("sh -c 'echo up-$0; exec sleep 600' 1\r", "up-1")
	t.typeAndAwait("\x1a", "Stopped")
	t.typeAndAwait("kill -9 %1; wait; sh -c 'echo up-$0; exec sleep 600' 2\r", "up-2")
	t.typeAndAwait("\x03", prompt)
	t.typeAndAwait("echo code-$?\r", "code-130")
	t.typeAndAwait("read -rsp hidden-$?\r", "hidden-0")
	t.typeAndAwait("password\r", prompt)
	t.typeAndAwait("exit 7\r", "exit")
	t.expectExit(7)
	if log := w.RunAsAdmin("logs", "-f", fmt.Sprint(w.findLastJob().Id)); !strings.Contains(log, "exit 7") || strings.Contains(log, "password") {
		w.Errorf("the log:\n%s", log)
	}
}

func testLess(w *world) {
	t := w.startOnTerminal(w.Binary, "exec", "--", "sh", "-c", "seq -f line-%g. 1000 | less")
	t.typeAndAwait("", "line-29.")
	t.typeAndAwait("G", "line-1000.")
	t.typeAndAwait("q", normalScreen)
	t.expectExit(0)
}

func testVim(w *world) {
	file := w.shared + "/edited"
	t := w.startOnTerminal(w.Binary, "exec", "--", "vim", "-u", "NONE", "-N", "-n", file)
	t.typeAndAwait("", "[New]")
	t.typeAndAwait("ione\r~~two\x1b:wq\r", normalScreen)
	t.expectExit(0)
	if text, err := os.ReadFile(file); string(text) != "one\n~two\n" {
		w.Errorf("vim has written %q (%v)", text, err)
	}
}

func testSuspend(w *world) {
	t := w.startOnTerminal("env", "PS1="+prompt, "bash", "--norc")
	t.typeAndAwait("weir exec -- vim -u NONE -N -n $SHARED/suspended\r", "[New]")
	t.typeAndAwait("iunsaved\x1b\x1a", normalScreen)
	t.typeAndAwait("", "Stopped")
	t.typeAndAwait("fg\r", alternateScreen)
	t.typeAndAwait("", "unsaved")
	t.typeAndAwait(":q!\r", prompt)

	t.typeAndAwait("weir exec -- bash -c 'echo up-$0; until test -e $1; do :; done; echo down-$0; read -n1 x; "+
		"until stty size | grep -q 132; do :; done; echo got-$x > >(cat)' 1 $SHARED/on\r", "up-1")
	t.typeAndAwait("\x1a", "Stopped")
	t.typeAndAwait("bg; touch $SHARED/on\r", "down-1")
	w.Must(pty.Setsize(t.device, &pty.Winsize{Rows: 40, Cols: 132}))
	t.typeAndAwait("jobs\r", "Running")
	t.typeAndAwait("fg; echo code-$?\r", "SHARED/on\r\n")
	w.WaitUntil("a raw terminal", func() bool { return t.readSettings().Lflag&unix.ISIG == 0 })
	t.typeAndAwait("x", "got-x")
	t.typeAndAwait("", "code-0")

	t.typeAndAwait("weir exec -- sh -c 'echo up-$0; exec sleep 600' 2\r", "up-2")
	t.typeAndAwait("\x1a", "Stopped")
	t.typeAndAwait("kill %%\r", prompt)
	w.expectOutcome(pb.OutcomeKind_OUTCOME_CANCELLED)
	w.Must(t.keys.Close())
}

// testSuspendWithoutShell checks that a command that suspends itself continues if weir has no
// parent shell that could resume it.
func testSuspendWithoutShell(w *world) {
	const script = `kill -TSTP $$; echo on`
	w.expect(`weir exec -t -- sh -c '`+script+`'`, result{Out: "on\r\n"})
	t := w.startOnTerminal(w.Binary, "exec", "--", "sh", "-c", script)
	t.typeAndAwait("", "on\r\n")
	t.expectExit(0)
}

func testTerminalFlags(w *world) {
	const probe = `sh -c 'test -t 1 && echo has-terminal || echo has-pipes'`
	w.expect(`weir exec -t -- `+probe, result{Out: "has-terminal\r\n"})
	t := w.startOnTerminal("bash", "-c", `weir exec -T -- `+probe+`; weir exec -- `+probe+` | cat; weir exec -- `+probe)
	t.typeAndAwait("", "has-pipes\r\nhas-pipes\r\nhas-terminal\r\n")
	t.expectExit(0)

	t = w.startOnTerminal(w.Binary, "exec", "--", "sh", "-c", "echo up; exec sleep 600")
	t.typeAndAwait("", "up")
	t.typeAndAwait("\x03", "^C")
	t.expectExit(130)
}

func testSignalRestoresTerminal(w *world) {
	t := w.startOnTerminal(w.Binary, "exec", "--", "sh", "-c", "tput smcup; sleep 600")
	t.typeAndAwait("", alternateScreen)
	w.Must(t.cmd.Process.Signal(syscall.SIGTERM))
	t.expectExit(128 + int(syscall.SIGTERM))
	t.typeAndAwait("", normalScreen)
}

func testClosedTerminal(w *world) {
	w.Must(w.startBash().keys.Close())
	w.expectOutcome(pb.OutcomeKind_OUTCOME_CANCELLED)
}

func testEscape(w *world) {
	t, node := w.startBash(), w.Nodes[0].Process
	t.typeAndAwait("tput smcup\r", alternateScreen)
	w.Must(node.Signal(syscall.SIGSTOP))
	defer func() {
		w.Must(node.Signal(syscall.SIGCONT))
		// Ignore failures: weir's own request to cancel may have waited in the socket, and arrived
		// by now.
		w.runScript(fmt.Sprint("weir job cancel ", w.findLastJob().Id))
		w.expectOutcome(pb.OutcomeKind_OUTCOME_CANCELLED)
	}()
	t.typeAndAwait("\r~.", normalScreen)
	t.expectExit(255)
	t.typeAndAwait("", "the cluster has not answered")
}

// testOverlappingCommands runs two overlapping commands on one terminal, where the first to start
// also ends first. The terminal's settings must be restored at the end.
func testOverlappingCommands(w *world) {
	// Use a new tree. Otherwise the next test's command would warn that the workspace has missed a
	// command.
	w = w.inNewTree("touch file")
	t := w.startOnTerminal("bash", "-c", `
		weir exec -- sh -c 'touch $0/first; until test -e $0/second; do sleep 0.05; done' $SHARED </dev/tty &
		until test -e $SHARED/first; do sleep 0.05; done
		weir exec -- sh -c 'touch $0/second; until test -e $0/over; do sleep 0.05; done' $SHARED </dev/tty &
		wait %1 && touch $SHARED/over && wait %2`)
	t.expectExit(0)
}

// testSharedTerminal checks that in a pipeline, weir does not read keys that are meant for a local
// pager or shell.
func testSharedTerminal(w *world) {
	t := w.startOnTerminal("env", "PS1="+prompt, "bash", "--norc")
	t.typeAndAwait("weir exec -- sh -c 'seq -f line-%g. 1000; until test -e $0; do sleep 0.05; done' $SHARED/go | less\r", "line-29.")
	for page := 2; page < 12; page++ {
		t.typeAndAwait(" ", fmt.Sprintf("line-%d.", 29*page))
	}
	w.Must(os.WriteFile(w.shared+"/go", nil, 0o644))
	t.typeAndAwait("q", prompt)
	t.typeAndAwait("weir exec -- sh -c 'echo up-$0; sleep 1; echo down-$0' 1 &\r", "up-1")
	t.typeAndAwait("wait $!; echo code-$?\r", "code-0")
	// The password waits unread until the job has ended, so that weir has every chance to take it.
	t.typeAndAwait("weir exec -- sh -c 'echo; timeout 2 cat; echo' | (read; stty -echo </dev/tty; echo word$?:; "+
		"read x; read y </dev/tty; stty echo </dev/tty; echo job-$x-me-$y)\r", "word0:")
	t.typeAndAwait("secret\r", "job--me-secret")
	// Wait for the prompt: until then, weir may still read a typed line as input for the job.
	t.typeAndAwait("", prompt)
	t.typeAndAwait("weir exec -T -- sh -c 'echo up-$0; read x; echo got-$x; cat' 2\r", "up-2")
	t.typeAndAwait("abc\r", "got-abc")
	t.typeAndAwait("\x04", prompt)
	t.typeAndAwait("stty -echo; weir exec -T -- sh -c 'echo up-$0; read x; echo got-$x' 3; stty echo\r", "up-3")
	t.typeAndAwait("hidden\r", "got-hidden")
	t.typeAndAwait("", prompt)
	t.typeAndAwait("exit\r", "exit")
	t.expectExit(0)
}
