//go:build linux

package supervise

import (
	"path/filepath"
	"syscall"
	"testing"
)

// detachScript defines a shell function that starts a script in the background. The script waits for
// its parent to exit first, since a shell reaps children that exit before it.
const detachScript = `begin() { (sh -c "while ! [ -e $F.go ]; do sleep 0.01; done; $1" & echo $! >$F); : >$F.go; }; `

// The process in the PID file supplies the exit status, even if it exits before its starter.
func TestPIDFileProcessGivesExitStatus(t *testing.T) {
	eachMode(t, func(t *testing.T, r *Runner) {
		if r.Mode == ProcessGroup {
			return // this mode adopts no orphans
		}
		for script, want := range map[string]Exit{
			"begin 'sleep 0.1; exit 7'":                                         {Code: 7},
			"begin 'exit 7'; while [ -e /proc/$(cat $F) ]; do sleep 0.01; done": {Code: 7},
			"begin 'kill -9 $$'":                                                {Code: -1, Signal: syscall.SIGKILL},
			"begin 'sleep 0.1; exit 7'; exit 3":                                 {Code: 3},
			"(sleep 0.1; exit 7) & exit 0":                                      {Code: 127},
		} {
			c := shellCommand(newMark(t), detachScript+script)
			c.PIDFile = filepath.Join(t.TempDir(), "pid")
			c.Env = append(c.Env, "F="+c.PIDFile)
			if exit, out := run(t, r, c); exit != want {
				t.Errorf("%s: %+v, want %+v; output %q", script, exit, want, out)
			}
		}
	})
}
