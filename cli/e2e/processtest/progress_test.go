//go:build linux

package processtest

import (
	"io"
	"os"
	"os/exec"
	"regexp"
	"strings"

	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
)

// terminalRun is a command whose output goes to a terminal.
type terminalRun struct {
	cmd   *exec.Cmd
	shown *weirtest.Buffer
	ended chan struct{}
}

func (w *world) startOnTerminal(args ...string) *terminalRun {
	screen, tty, err := openTerminal()
	w.Must(err)
	r := &terminalRun{cmd: exec.Command(w.program, args...), shown: &weirtest.Buffer{}, ended: make(chan struct{})}
	r.cmd.Env = append(os.Environ(), "WEIR_CAPABILITY="+w.AdminFile, "TERM=xterm", "CI=")
	r.cmd.Stdout, r.cmd.Stderr = tty, tty
	w.Must(r.cmd.Start())
	go func() { // ends when the command exits and so closes the terminal
		defer close(r.ended)
		defer screen.Close()
		_, _ = io.Copy(r.shown, screen) // reading from a closed terminal returns an error
		_ = r.cmd.Wait()
	}()
	w.t.Cleanup(func() { _ = r.cmd.Process.Kill(); testenv.Receive(w.t, r.ended) })
	w.Must(tty.Close())
	return r
}

func (r *terminalRun) hasEnded() bool {
	select {
	case <-r.ended:
		return true
	default:
		return false
	}
}

// visibleText returns the text that remains on a terminal after output. Text after a carriage
// return overwrites the line.
func visibleText(output string) (visible string) {
	for line := range strings.SplitSeq(output, "\n") {
		shown := ""
		for part := range strings.SplitSeq(line, "\r") {
			shown = part + shown[min(len(part), len(shown)):]
		}
		visible += strings.TrimRight(shown, " ") + "\n"
	}
	return visible
}

var waitingLine = regexp.MustCompile(`\rweir: job (\d+) is waiting[^\r\n]* \[\w+s\]`)

// testProgress checks that on a terminal, weir submit and weir job wait show how long they have
// waited, and erase that line afterwards.
func testProgress(w *world, _ string) {
	submit := w.startOnTerminal("submit", "--client", "tests", "--pool", longPool, "--label", "no=where", "--", "true")
	w.WaitUntil("the progress of submit", func() bool { return waitingLine.MatchString(submit.shown.String()) })
	id := waitingLine.FindStringSubmatch(submit.shown.String())[1]
	wait := w.startOnTerminal("job", "wait", id)
	w.WaitUntil("the progress of job wait", func() bool { return waitingLine.MatchString(wait.shown.String()) })
	w.ok(w.AdminFile, "job", "cancel", id)
	for _, r := range []*terminalRun{submit, wait} {
		w.WaitUntil("the command to end", r.hasEnded)
		visible := visibleText(r.shown.String())
		if code := r.cmd.ProcessState.ExitCode(); code != 5 || strings.Contains(visible, "s]") || !strings.Contains(visible, "cancelled") {
			w.t.Errorf("%s: exit code %d, and on the screen: %q", r.cmd.Args[1], code, r.shown)
		}
	}
}
