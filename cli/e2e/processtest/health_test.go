//go:build linux

package processtest

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/testenv"
)

// A worker that cannot build takes no new jobs, says why, and resumes automatically once it is repaired.
func TestWorkerPausesWhenItCannotBuild(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	w := start(t, local.Config{Nodes: 1})
	workerCap, _ := w.createPool("p", nil), w.createClient("tests")
	w.worker("p", "sick", workerCap, 4, "--health-check", "1s")

	// Break the worker by putting a dead link in place of its directory for checkouts. That must be one
	// step, because the worker makes a missing directory again.
	work := filepath.Join(w.WorkerDir("sick"), "state-work")
	w.Must(os.Symlink("nowhere", work+".other"))
	swapWorkDir := func() error {
		return unix.Renameat2(unix.AT_FDCWD, work, unix.AT_FDCWD, work+".other", unix.RENAME_EXCHANGE)
	}
	w.Must(swapWorkDir())
	w.WaitUntil("the worker to be found sick", func() bool { return w.workerState("p", "sick") == "not ready" })
	next := w.gatedJob("p", "next")
	why := "the health check for command jobs fails: "
	if shown := w.ok(w.AdminFile, "worker", "show", "p",
		"sick"); !regexp.MustCompile(`(?s)\nstate +not ready\nwhy +the health check for command jobs fails.*\ntakes +command\n`).MatchString(shown) {
		t.Errorf("weir worker show:\n%s", shown)
	}
	w.WaitUntil("the next job's wait to be explained", func() bool {
		return strings.Contains(w.ok(w.AdminFile, "job", "explain", fmt.Sprint(next)), why)
	})
	w.WaitUntil("the worker's log to say so", func() bool { return strings.Contains(workerLog(w, "sick"), `takes no new jobs: why="`+why) })
	if j := w.job(next); len(j.Attempts) != 0 {
		t.Errorf("a job was given to a worker that cannot build: %v", j)
	}

	w.Must(swapWorkDir())
	w.touch("next-1")
	if j := w.waitForJob(next); len(j.Attempts) != 1 {
		t.Errorf("the job that waited: %v", j)
	}
}

// A worker stops taking jobs if its container runtime is broken. The health check detects this
// without a registry.
func TestWorkerPausesWhenRuntimeIsBroken(t *testing.T) {
	testenv.NeedRoot(t)
	runc := testenv.Need(t, "runc", "runc")
	bin := t.TempDir()
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	w := start(t, local.Config{Nodes: 1})
	workerCap := w.createPool("p", nil)
	own := filepath.Join(bin, "runc")
	w.Must(os.Symlink(runc, own))
	w.worker("p", "boxes", workerCap, 4, "--allow-sandbox", "--allow-obuilder", "--health-check", "1s")
	w.Must(os.Remove(own))
	// Leave an empty runc, as a crash in the middle of an upgrade would.
	w.Must(os.WriteFile(own, nil, 0o755))
	w.WaitUntil("the worker to be found sick", func() bool { return w.workerState("p", "boxes") == "not ready" })
	if listed := w.ok(w.AdminFile, "worker", "list"); !strings.Contains(listed, " KINDS\n") || !strings.Contains(listed, "  command,container,obuilder\n") {
		t.Errorf("weir worker list:\n%s", listed)
	}
	w.WaitUntil("the worker's log to say so", func() bool {
		said := workerLog(w, "boxes")
		return strings.Contains(said, "the health check for obuilder jobs fails: ") && strings.Contains(said, "exec format error")
	})
	w.Must(os.Remove(own))
	w.Must(os.Symlink(runc, own))
	w.WaitUntil("the worker to be well again", func() bool { return w.workerState("p", "boxes") == "ready" })
}

// A worker whose git breaks is not ready and gets no more jobs with a repository, but it still runs others.
func TestWorkerWithBrokenGitTakesOnlyJobsWithoutARepository(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	realGit := testenv.Need(t, "git", "git")
	w := start(t, local.Config{Nodes: 1})
	workerCap, ci := w.createPool("p", nil), w.createClient("tests")
	repo := newRepository(w)
	defer repo.serve()()
	bin := w.Path("bin")
	w.Must(os.Mkdir(bin, 0o755))
	wrapper := fmt.Sprintf("#!/bin/sh\n[ -e %s ] && { echo 'fatal: damaged'; exit 128; }\nexec %s \"$@\"\n", w.Path("broken"), realGit)
	w.Must(os.WriteFile(filepath.Join(bin, "git"), []byte(wrapper), 0o755))
	w.startWorker([]string{"env", "PATH=" + bin + ":" + os.Getenv("PATH")}, "p", "sick", workerCap, 2)
	w.WaitForWorker("p", "sick")
	w.Must(os.WriteFile(w.Path("broken"), nil, 0o644))

	id := strings.TrimSpace(w.ok(ci, "submit", "--detach", "--pool", "p", "--repo", repo.url(), "--commit", repo.commit, "--", "true"))
	w.WaitUntil("the job's wait to be explained", func() bool {
		return strings.Contains(strings.Join(strings.Fields(w.ok(w.AdminFile, "job", "explain", id)), " "), `worker "sick" says: this worker's git is broken`)
	})
	if state := w.workerState("p", "sick"); state != "not ready" {
		t.Errorf("the worker is %s", state)
	}
	w.ok(ci, "submit", "--pool", "p", "--", "true")

	w.Must(os.Remove(w.Path("broken")))
	w.ok(ci, "job", "wait", id)
	if state := w.workerState("p", "sick"); state != "ready" {
		t.Errorf("after the repair, the worker is %s", state)
	}
}
