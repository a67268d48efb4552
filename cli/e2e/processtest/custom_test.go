//go:build linux

package processtest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/testenv"
)

// A custom job runs only on a worker that has a program for its kind, and the client gets the
// program's output.
func TestCustomJobs(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	w := start(t, local.Config{Nodes: 1})
	workerCap, ci := w.createPool("jobs", nil), w.createClient("ci")
	w.worker("jobs", "plain", workerCap, 4)
	program := func(name, script string) string {
		file := filepath.Join(w.shared, name)
		w.Must(os.WriteFile(file, []byte("#!/bin/sh\n"+script+"\n"), 0o755))
		return file
	}
	payload := filepath.Join(w.shared, "payload")
	w.Must(os.WriteFile(payload, []byte("to production\n"), 0o600))
	submit := func(kind string, more ...string) *command {
		return w.startWeir(ci, append([]string{"submit", "--pool", "jobs", "--kind", kind, "--payload", payload}, more...)...)
	}

	early := submit("deploy")
	w.WaitUntil("the job to wait for its kind", func() bool {
		return early.err.Contains("no connected worker of the pool takes custom:deploy jobs")
	})
	w.startWorker(nil, "jobs", "tests", workerCap, 4, "--custom", "test="+program("test", "cat README"))
	w.worker("jobs", "deployer", workerCap, 4, "--custom", "deploy="+program("deploy", "echo deploying; cat; echo v1.2 >&3"),
		"--custom", "solve="+program("solve", "printf '%020000d\\n' 0 | tr 0 x >&3"))
	a := early.wait()
	w.checkOutputHas(a, "Building on deployer\ndeploying\nto production\nJob succeeded\n")
	if a.Code != 0 || !strings.Contains(a.Err, "output: v1.2\n") {
		t.Errorf("exit code %d\n%s", a.Code, a.Err)
	}
	r := newRepository(w)
	defer r.serve()()
	a = submit("test", "--repo", r.url(), "--commit", r.commit).wait()
	w.checkOutputHas(a, "\nhello from git\nJob succeeded\n")
	if line := timeLine.FindString(a.Out); !strings.Contains(line, ", checking out ") || !strings.Contains(line, ", running ") {
		w.t.Errorf("the log does not say where the time went:\n%s", a.Out)
	}

	solver := submit("solve")
	a = solver.wait()
	id, whole := fmt.Sprint(solver.job()), strings.Repeat("x", 20_000)
	if !strings.Contains(a.Err, "output: xxx") || !strings.Contains(a.Err, "(20000 bytes; for all of it: weir logs --from -20001 "+id+")") {
		t.Errorf("exit code %d\n%s", a.Code, a.Err)
	}
	if out := w.ok(ci, "logs", "--from", "-20001", id); out != whole+"\n" {
		t.Errorf("%d bytes: %.100q", len(out), out)
	}
	for _, format := range []string{"json", "json=v2"} {
		if out := w.ok(ci, "job", "show", id, "-o", format); !strings.Contains(out, `"output": "`+whole+`"`) {
			t.Errorf("%s: %.1000s", format, out)
		}
	}

	w.checkRefused(submit("a/b").wait(), 4, "kind of job")
	w.checkRefused(submit("deploy", "--", "true").wait(), 2, "takes no command")
}
