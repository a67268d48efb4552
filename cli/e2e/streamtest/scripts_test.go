//go:build linux && !quick

package streamtest

import (
	"strings"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local/weirtest"
)

func TestCallingScripts(t *testing.T) {
	t.Parallel()
	startWorld(t, 1, 2).runSubtests(map[string]func(*world){
		"2>&1 keeps the order": func(w *world) {
			const script = `sh -c 'for i in $(seq 200); do echo out $i; echo error $i >&2; done' 2>&1`
			w.expect("weir exec -- "+script, w.runScript(script))
		},
		"Ctrl-C ends the script too": func(w *world) {
			c, output := w.command("bash", "-c", "weir exec -- sh -c 'echo up; exec sleep 600'; echo next"), &weirtest.Buffer{}
			c.Stdout, c.SysProcAttr = output, &syscall.SysProcAttr{Setpgid: true}
			w.Must(c.Start())
			w.WaitUntil("the command to start", func() bool { return strings.Contains(output.String(), "up") })
			w.Must(syscall.Kill(-c.Process.Pid, syscall.SIGINT))
			awaitExitCode(c)
			if output.String() != "up\n" {
				w.Errorf("the script has printed %q", output)
			}
		},
	})
}
