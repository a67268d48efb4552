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

// If a build fails and the worker's health command fails too, the build runs again on another
// worker. If the worker is healthy, the failure is final.
func TestHealthCommand(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	w := start(t, local.Config{Nodes: 1})
	workerCap, ci := w.createPool("jobs", nil), w.createClient("ci")
	check, broken := filepath.Join(w.shared, "check"), filepath.Join(w.shared, "broken")
	w.Must(os.WriteFile(check, []byte("#!/bin/sh\n[ ! -e "+broken+" ] || { echo checking; echo no compiler in $WEIR_POOL; exit 1; }\n"), 0o755))
	w.worker("jobs", "fragile", workerCap, 2, "--health-command", check)
	submit := func(script string) *command {
		return w.startWeir(ci, "submit", "--pool", "jobs", "--", "sh", "-c", script)
	}

	wrong := submit("exit 3")
	w.checkRefused(wrong.wait(), 1, "failed (exit code 3)")
	if shown := w.ok(ci, "job", "show", fmt.Sprint(wrong.job())); strings.Contains(shown, "worker error") || !strings.Contains(shown, "processor time") {
		t.Errorf("a real error:\n%s", shown)
	}

	w.Must(os.WriteFile(broken, nil, 0o644))
	sound := submit(`[ $WEIR_ATTEMPT = 2 ]`)
	const why = "the health command fails: no compiler in jobs"
	w.WaitUntil("the worker to take no jobs", func() bool {
		return strings.Contains(w.ok(ci, "job", "explain", fmt.Sprint(sound.job())), why)
	})
	w.worker("jobs", "solid", workerCap, 2)
	a := sound.wait()
	w.checkOutputHas(a, "Job stopped by its worker: the build failed (the program exited with code 1), and "+why+"\n")
	w.checkOutputHas(a, "Building on solid\nJob succeeded, but attempt 1 had failed on fragile (failed health check)\n")
}
