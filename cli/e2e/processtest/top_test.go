//go:build linux

package processtest

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
)

// openTerminal opens a pseudo-terminal of 80 columns and 24 lines. A program runs on tty. The test
// writes keystrokes to screen, and reads the program's output from it.
func openTerminal() (screen, tty *os.File, err error) {
	if screen, err = os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0); err != nil {
		return nil, nil, err
	}
	fd := int(screen.Fd())
	if err = unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0); err != nil {
		return nil, nil, err
	}
	n, err := unix.IoctlGetInt(fd, unix.TIOCGPTN)
	if err != nil {
		return nil, nil, err
	}
	if tty, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", n), os.O_RDWR|unix.O_NOCTTY, 0); err != nil {
		return nil, nil, err
	}
	return screen, tty, unix.IoctlSetWinsize(int(tty.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Row: 24, Col: 80})
}

// testTop checks that on a terminal, weir top shows the changing cluster on the alternate screen
// until q is pressed.
func testTop(w *world, _ string) {
	screen, tty, err := openTerminal()
	w.Must(err)
	defer screen.Close()
	cmd := exec.Command(w.program, "top", "--interval", "100ms")
	cmd.Env = append(os.Environ(), "WEIR_CAPABILITY="+w.AdminFile, "TERM=xterm-256color")
	cmd.Stdin, cmd.Stdout, cmd.Stderr = tty, tty, tty
	w.Must(cmd.Start())
	w.Must(tty.Close())
	shown, over, ended := &weirtest.Buffer{}, make(chan struct{}), make(chan error, 1)
	go func() { // ends when the command exits and so closes the terminal
		defer close(over)
		_, _ = io.Copy(shown, screen) // reading from a closed terminal returns an error
	}()
	go func() { ended <- cmd.Wait() }()
	defer func() { _ = cmd.Process.Kill(); testenv.Receive(w.t, over) }()

	w.WaitUntil("the cluster to be shown", func() bool { return shown.Contains("WAITING") && shown.Contains("a-worker") })
	if !strings.Contains(shown.String(), "\x1b[?1049h") {
		w.t.Errorf("it writes over what was on the screen: %q", shown)
	}
	id := strings.TrimSpace(w.ok(w.AdminFile, "submit", "--client", "tests", "--pool", longPool, "--label", "no=where", "--detach", "--", "true"))
	w.WaitUntil("the new job to be shown", func() bool { return shown.Contains("no connected worker") })
	w.ok(w.AdminFile, "job", "cancel", id)
	_, err = screen.WriteString("q")
	w.Must(err)
	select {
	case err := <-ended:
		w.Must(err)
	case <-time.After(testTimeout):
		w.t.Fatalf("it goes on after q; on the screen: %q", shown)
	}
	testenv.Receive(w.t, over)
	if !strings.Contains(shown.String(), "\x1b[?1049l") {
		w.t.Errorf("it does not give the screen back: %q", shown)
	}
}
