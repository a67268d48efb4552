//go:build linux

package obuilder_test

import (
	"strings"
	"testing"
)

// A missing working directory is created, even within a cache, for the user who was set at the
// (workdir ...). An existing directory is not changed.
func TestWorkdirOwner(t *testing.T) {
	b := newFixture(t, "overlay")
	const show = `(shell "stat -c %u:%g . && touch here"))`
	for steps, want := range map[string]string{
		`(user (uid 7) (gid 8)) (workdir /src/a) (run ` + show:                             "7:8",
		`(workdir /own) (user (uid 7) (gid 8)) (run (shell "stat -c %u:%g ."))`:            "0:0",
		`(run (shell "mkdir -m 777 /x")) (user (uid 7) (gid 8)) (workdir /x) (run ` + show: "0:0",
		`(user (uid 7) (gid 8)) (workdir /c/in) (run (cache (c (target /c))) ` + show:      "7:8",
		`(user (uid 7) (gid 8)) (workdir /dev/shm) (run ` + show:                           "0:0",
		`(user (uid 7) (gid 8)) (workdir /d) (run ` + show + ` (workdir /e) (run ` + show:  "7:8",
	} {
		if _, log := b.build(b.request(steps)); !strings.Contains(log, "\n"+want+"\n") {
			t.Errorf("%s: want %s; log:\n%s", steps, want, log)
		}
	}
}

// A working directory that is not a directory is the job's fault.
func TestWorkdirMustBeDirectory(t *testing.T) {
	b := newFixture(t, "overlay")
	for _, c := range []struct{ steps, says string }{
		{`(workdir /etc/passwd)`, "part of its path is not a directory"},
		{`(workdir /etc/passwd/x)`, "part of its path is not a directory"},
		{`(run (shell "ln -s /nowhere /l; ln -s loop /loop")) (workdir /l)`, "part of its path is not a directory"},
		{`(run (shell "ln -s /nowhere /l; ln -s loop /loop")) (workdir /loop)`, "part of its path is not a directory"},
		{`(workdir /proc/x)`, "working directory"},
		{`(workdir /sys/x)`, "working directory"},
		{`(workdir /dev/null)`, "working directory"},
		{`(workdir /` + strings.Repeat("x", 300) + `)`, "working directory"},
	} {
		b.mustFail(b.request(c.steps+` (run (shell "echo hello"))`), c.says)
	}
}
