//go:build linux && !quick

package windowstest

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
)

const (
	succeeded = pb.OutcomeKind_OUTCOME_SUCCEEDED
	failed    = pb.OutcomeKind_OUTCOME_FAILED
)

func TestWindowsWorker(t *testing.T) {
	w := newWorld(t)
	w.write("update.cmd", "@echo done>>"+onWindows(w.Path("updates"))+"\r\n")
	worker := w.startWorker()
	t.Cleanup(func() { worker.Process.Kill(); worker.Wait() })
	w.run("build", testBuildOverLeaderDeath)
	w.run("environment", testEnvironment)
	w.run("custom", testCustomJob)
	w.run("names", testFileNames)
	w.run("command line", testCommandLine)
	w.run("exec on Windows", testExecOnWindows)
	w.run("exec from Windows", testExecFromWindows)
	w.run("second process", testSecondProcess)
	w.run("missing features", testMissingFeatures)
	w.run("refusals", testRefusals)
	w.run("cancel and time limit", testStops)
	w.run("killed worker", func(w *world) {
		id := w.submitGated("killed")
		w.Must(worker.Process.Kill())
		worker.Wait()
		w.WaitUntil("the job's processes die", func() bool { return w.countWaiting("killed") == 0 })
		w.write("killed", "")
		worker = w.startWorker()
		if job, _ := w.await(id, succeeded); len(job.Attempts) != 2 {
			w.Errorf("attempts: %v", job.Attempts)
		}
	})
	w.run("updates", func(w *world) {
		for range 2 {
			w.checkContains(w.weir("worker", "update", "win", "w1"), "is back")
		}
		if text, _ := os.ReadFile(w.Path("updates")); string(text) != "done\r\ndone\r\n" {
			w.Errorf("the update command wrote %q", text)
		}
		w.await(w.submit("--", "cmd", "/c", "exit 0"), succeeded)
		w.Must(worker.Process.Kill())
		w.WaitUntil("the updated worker ends with its parent", func() bool { return w.findWorker("w1") == nil })
	})
	w.run("service", testService)
}

func (w *world) startWorker() *exec.Cmd {
	before := w.findWorker("w1").GetBootId()
	cmd := w.startWindows("w1", "worker", "--connect", "worker.cap", "--name", "w1", "--state-dir", "state é", "--slots", "2", "--metrics-listen", "",
		"--allow-command", "--custom", "upper="+w.step(), "--update-command", onWindows(w.Path("update.cmd")))
	w.run("start", func(w *world) {
		w.WaitUntil("the worker connects", func() bool { now := w.findWorker("w1"); return now != nil && now.BootId != before })
	})
	return cmd
}

func testBuildOverLeaderDeath(w *world) {
	url := w.serveRepository()
	base := w.commit("build.cmd", strings.Join([]string{"@echo off", "if exist deps\\stamp echo the cache is warm", "echo x>deps\\stamp",
		"mkdir out", "copy /b src\\a.txt+src\\b.txt out\\all.txt >nul", w.step() + " deep out", w.step() + " wait %1", "echo built"}, "\r\n")+"\r\n")
	first := w.commit("src/a.txt", "one\n")
	w.git("checkout", "-b", "other", base)
	second := w.commit("src/b.txt", "two\n")
	build := []string{"--repo", url, "--commit", first, "--commit", second, "--artifact",
		"out", "--cache", "deps", "--", "./build.cmd", onWindows(w.Path("built"))}
	id := w.submit(build...)
	w.WaitUntil("the build waits", func() bool { return w.countWaiting("built") == 1 || w.job(id).GetOutcome() != nil })
	leader, _ := w.FindLeader()
	leader.Process.Kill()
	w.write("built", "")
	job, log := w.await(id, succeeded)
	w.checkContains(log, "waiting", "built")
	if len(job.Attempts) != 1 || strings.Contains(log, "is warm") {
		w.Errorf("attempts: %v\n%s", job.Attempts, log)
	}
	w.Must(w.StartNode(slices.Index(w.Nodes, leader)))
	_, err := w.AdminClient.DownloadArtifacts(w.Context(), job.Id, w.Path("download"))
	w.Must(err)
	deep, _ := filepath.Glob(w.Path("download/out/d*/e*/file"))
	if text, _ := os.ReadFile(w.Path("download/out/all.txt")); string(text) != "one\ntwo\n" || len(deep) != 1 {
		w.Errorf("artifacts: %q, %q", text, deep)
	}
	_, log = w.await(w.submit(build...), succeeded)
	w.checkContains(log, "the cache is warm")
	_, log = w.await(w.submit("--input", id, "--", "cmd", "/c", `type out\all.txt`), succeeded)
	w.checkContains(log, "one two")
	w.WaitUntil("the jobs' files are removed", func() bool {
		attempts, _ := filepath.Glob(w.Path("state é-work/attempt-[1-9]*"))
		trash, _ := filepath.Glob(w.Path("state é-work/.weir-trash-*"))
		traces, _ := filepath.Glob(w.Path("state é/git/input-*"))
		return len(attempts)+len(trash)+len(traces) == 0
	})
}

func testEnvironment(w *world) {
	var endpoints []string
	for range 2 {
		_, log := w.await(w.submit("--", "cmd", "/c", "echo [%MSBUILDDISABLENODEREUSE% %UseSharedCompilation% %_MSPDBSRV_ENDPOINT_%]"), succeeded)
		_, rest, _ := strings.Cut(log, "[1 false ")
		endpoint, _, _ := strings.Cut(rest, "]")
		endpoints = append(endpoints, endpoint)
	}
	if endpoints[0] == endpoints[1] {
		w.Errorf("two jobs share Visual Studio's servers: %q", endpoints)
	}
	job, log := w.await(w.submit("--label", "os=windows", "--env", "temp=mine", "--", "cmd",
		"/c", "echo [%TEMP%] [%USERPROFILE%] [%WEIR_POOL%] & exit 300"), failed)
	w.checkContains(log, "[mine]", `\home] [win]`)
	if job.Outcome.ExitCode != 300 {
		w.Errorf("outcome: %v", job.Outcome)
	}
	job, _ = w.await(w.submit("--", "cmd", "/c", "exit -1073741819"), failed)
	if job.Outcome.ExitCode != -1073741819 {
		w.Errorf("outcome: %v", job.Outcome)
	}
	w.checkContains(job.Outcome.Message, "0xC0000005")
	job, _ = w.await(w.submit("--env", "weir_pool=other", "--", "cmd", "/c", "exit 0"), failed)
	w.checkContains(job.Outcome.Message, "reserved")
}

func testCustomJob(w *world) {
	reply, err := w.AdminClient.Jobs().Submit(w.Context(), &pb.SubmitRequest{Pool: "win", Client: "ci",
		Spec: &pb.JobSpec{Kind: &pb.JobSpec_Custom{Custom: &pb.CustomJob{Kind: "upper", Payload: []byte("payload")}}}})
	w.Must(err)
	if job, _ := w.await(fmt.Sprint(reply.Job), succeeded); job.Outcome.Output != "PAYLOAD" {
		w.Errorf("outcome: %v", job.Outcome)
	}
}

func testFileNames(w *world) {
	for i, name := range []string{"nul", `a\b`, "a:b", "dot.", "a?"} {
		dir := fmt.Sprint("upload", i)
		w.write(dir+"/"+name, "x")
		job, _ := w.await(w.submit("--upload", w.Path(dir), "--", "cmd", "/c", "exit 0"), failed)
		w.checkContains(job.Outcome.Message, "does not allow that name")
	}
	_, log := w.await(w.submit("--artifact", `out\file`, "--", "cmd", "/c", `mkdir out & echo x>out\file`), succeeded)
	w.checkContains(log, "separate directories with /")
	job, _ := w.await(w.submit("--cache", `..\..\x`, "--", "cmd", "/c", "exit 0"), failed)
	w.checkContains(job.Outcome.Message, "has a backslash")
	job, _ = w.await(w.submit("--cache", "%USERPROFILE%/.m2", "--", "cmd", "/c", "exit 0"), failed)
	w.checkContains(job.Outcome.Message, "~/ stands for")
	job, _ = w.await(w.submit("--artifact", "out", "--artifact", `!out\*.exe`, "--", "cmd", "/c", "exit 0"), failed)
	w.checkContains(job.Outcome.Message, "separate directories with /")
	_, log = w.await(w.submit("--cache", "Obj", "--cache", "obj", "--", "cmd", "/c", "exit 0"), succeeded)
	w.checkContains(log, "Cache obj: part of the cache Obj")
	w.write("twins/Makefile", "one")
	w.write("twins/makefile", "two")
	job, _ = w.await(w.submit("--upload", w.Path("twins"), "--", "cmd", "/c", "exit 0"), failed)
	w.checkContains(job.Outcome.Message, `both "Makefile" and "makefile"`)
}

func testMissingFeatures(w *world) {
	w.write("token", "hunter2hunter2")
	for why, flags := range map[string][]string{
		"frozen worker":    {"--concurrency", "deploy=1"},
		"cgroups of Linux": {"--memory", "1G"},
		"no private place": {"--secret", "token:" + w.Path("token")},
	} {
		id := w.submit(append(flags, "--", "cmd", "/c", "exit 0")...)
		w.checkContains(w.weir("job", "explain", id), `worker "w1" says`, why)
		w.checkContains(w.weir("worker", "show", "win", "w1"), why)
		w.weir("job", "cancel", id)
	}
	code, out := w.runWindows("worker", "check", "--state-dir", "check")
	w.checkContains(out, "job object", "command jobs can run", "no jobs with concurrency keys", "no jobs with secrets", "no jobs with --cpu")
	if code != 0 {
		w.Errorf("exit code %d", code)
	}
}

func testRefusals(w *world) {
	w.Must(errors.Join(os.Mkdir(w.Path("open"), 0o777), os.Chmod(w.Path("open"), 0o777)))
	for why, flags := range map[string][]string{
		"containers need Linux":   {"--allow-sandbox"},
		"need the cgroups":        {"--step-memory", "1G"},
		"worker's own account":    {"--job-user", "build"},
		"need the namespaces":     {"--isolate"},
		"needs a mount":           {"--job-paths", "same"},
		"inside the state":        {"--work-dir", `OTHER\work`},
		"which holds the worker":  {"--state-dir", "open"},
		"another worker":          {"--state-dir", "state é"},
		"another worker is using": {"--work-dir", "state é-work"},
	} {
		code, out := w.runWindows(append([]string{"worker", "--connect", "worker.cap", "--state-dir", "other", "--allow-command"}, flags...)...)
		w.checkContains(out, why)
		if code == 0 {
			w.Errorf("%q: exit code 0", flags)
		}
	}
}

func testStops(w *world) {
	id := w.submitGated("cancelled")
	w.weir("job", "cancel", id)
	w.await(id, pb.OutcomeKind_OUTCOME_CANCELLED)
	w.WaitUntil("the job's processes are gone", func() bool { return w.countWaiting("cancelled") == 0 })
	_, log := w.await(w.submit("--timeout", "3s", "--", w.step(), "spawn", onWindows(w.Path("late"))), pb.OutcomeKind_OUTCOME_TIMED_OUT)
	w.checkContains(log, "still running", "step.exe")
	w.WaitUntil("the job's processes are gone", func() bool { return w.countWaiting("late") == 0 })
}

func testService(w *world) {
	w.write("worker.yaml", fmt.Sprintf("connect: %s\r\nstate-dir: %s\r\nupdate-command: %s\r\nname: w2\r\nallow-command: true\r\nmetrics-listen: ''\r\n",
		onWindows(w.Path("worker.cap")), onWindows(w.Path("service state")), onWindows(w.Path("update.cmd"))))
	w.Cleanup(func() { w.write("drained", ""); w.runWindows("worker", "service", "remove") })
	w.WaitUntil("the service starts", func() bool { // Wine's service manager times out now and then
		code, out := w.runWindows("worker", "service", "install", "--config", "worker.yaml")
		w.Log(out)
		if code == 2 {
			w.FailNow()
		}
		return code == 0
	})
	w.WaitUntil("the worker connects", func() bool { return w.findWorker("w2") != nil })
	_, out := w.runWindows("worker", "service", "install", "--config", "worker.yaml")
	w.checkContains(out, "exists")
	w.checkContains(w.weir("worker", "update", "win", "w2"), "is back")
	before := w.findWorker("w2").GetBootId()
	crashed := findProcesses("worker", "--config", onWindows(w.Path("worker.yaml")))
	if len(crashed) != 1 {
		w.Fatalf("the service's workers: %v", crashed)
	}
	w.Must(syscall.Kill(crashed[0], syscall.SIGKILL))
	w.WaitUntil("the service restarts its worker", func() bool { now := w.findWorker("w2"); return now != nil && now.BootId != before })
	id := w.submitGated("drained")
	removal := w.startWindows("remove", "worker", "service", "remove")
	w.WaitUntil("the worker drains", func() bool { return w.findWorker("w2").GetState() == "draining" })
	w.write("drained", "")
	w.Must(removal.Wait())
	if job, _ := w.await(id, succeeded); len(job.Attempts) != 1 {
		w.Errorf("attempts: %v", job.Attempts)
	}
	w.WaitUntil("the worker is gone", func() bool { return w.findWorker("w2") == nil })
	_, out = w.runWindows("worker", "service", "remove")
	w.checkContains(out, "there is no service")
}
