//go:build linux && !quick

package streamtest

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

func TestShell(t *testing.T) {
	t.Parallel()
	startWorld(t, 1, 2).runSubtests(map[string]func(*world){
		"workspace": testShellInWorkspace, "running": testShellInRunningJob, "finished": testShellAfterJob, "no-cache": testShellSavesNoCache,
		"no-secrets": testShellGetsNoOldSecrets, "kept": testKeptDirectory, "kept-private": testKeptDirectoryIsPrivate,
		"kept-expires": testKeptDirectoryExpires, "kept-worker": testKeptDirectoryOnItsWorker,
	})
}

// failJob submits a job that runs script on the working tree and then fails. It returns the job's
// id.
func (w *world) failJob(flags, script string) uint64 {
	w.Helper()
	if r := w.runScript(fmt.Sprintf(`weir submit --upload . %s -- sh -c '%s; exit 3'`, flags, script)); r.Code != 1 {
		w.Fatalf("%+v", r)
	}
	return w.findLastJob().Id
}

func (w *world) expectOffer(job uint64, want string) {
	w.Helper()
	shown := w.runScript(fmt.Sprint("weir job show ", job)).Out
	if strings.Contains(shown, fmt.Sprint("weir shell ", job, "\n")) != (want != "") || !strings.Contains(shown, want) {
		w.Errorf("want the offer %q in:\n%s", want, shown)
	}
}

func testShellInWorkspace(w *world) {
	w.expect(`weir exec -- sh -c 'echo from-before >~/note'`, result{})
	t := w.startOnTerminal(w.Binary, "shell")
	t.typeAndAwait("cat ~/note; exit 4\n", "from-before")
	t.expectExit(4)
	w.expect(fmt.Sprintf(`weir exec --job %d -- sh -c 'cat sub/file; test ! -e ~/note'`, w.findLastJob().Id),
		result{Out: "text\n", Err: "what it built is in your workspace"})
}

func testShellInRunningJob(w *world) {
	job := w.startDetached("--allow-shell --env WHO=job")
	w.expectOffer(job.Id, "in the running job")
	w.expect(fmt.Sprintf(`echo in | weir exec --job %d -- sh -c 'cat; echo $WHO $WEIR_JOB_ID; exit 5'`, job.Id),
		result{Out: fmt.Sprintf("in\njob %d\n", job.Id), Code: 5})
	w.expect(fmt.Sprintf(`weir exec --job %d --image other -- true`, job.Id), result{Code: 255, Err: "--image does not work"})
	t := w.startOnTerminal(w.Binary, "shell", fmt.Sprint(job.Id))
	t.typeAndAwait("echo $WHO $(stty size)\n", "job 30 100")
	w.cancelJob(job)
	t.expectExit(255)

	closed := w.startDetached("")
	w.expectOffer(closed.Id, "")
	w.expect(fmt.Sprint("weir shell ", closed.Id), result{Code: 255, Err: "--allow-shell"})
}

func testShellAfterJob(w *world) {
	w.expect(`weir submit --artifact made -- sh -c 'echo input >made' >/dev/null 2>&1`, result{})
	w.expectOffer(w.findLastJob().Id, "")
	job := w.failJob(fmt.Sprint("--dir sub --env WHO=job --input ", w.findLastJob().Id), "touch built")
	w.expectOffer(job, "with its source")
	t := w.startOnTerminal(w.Binary, "shell", fmt.Sprint(job))
	t.typeAndAwait("", "sh -c 'touch built; exit 3'")
	t.typeAndAwait("", "starting from the source")
	t.typeAndAwait("", "$ ")
	t.typeAndAwait("echo $WHO $CI * $(cat file made); exit\n", "job true file made text input")
	t.expectExit(0)
}

func testShellSavesNoCache(w *world) {
	const flags = `--cache '~/cache' --cache out`
	w.expect(`weir submit --upload . `+flags+` -- sh -c 'echo good | tee ~/cache/file out/file' >/dev/null 2>&1`, result{})
	w.WaitUntil("the caches to be saved", func() bool { return strings.Count(w.runScript("weir cache list").Out, " host ") == 2 })
	w.expect(fmt.Sprintf(`weir exec --job %d -- sh -c 'cat ~/cache/file; echo bad | tee ~/cache/file >out/file'`,
		w.findLastJob().Id), result{Out: "good\n", Err: "starting"})
	if r := w.runScript(`weir submit --upload . ` + flags + ` -- sh -c 'cat ~/cache/file out/file'`); !strings.Contains(r.Out, "good\ngood\n") {
		w.Errorf("the next job: %+v", r)
	}
}

func testShellGetsNoOldSecrets(w *world) {
	w.Must(os.WriteFile(w.shared+"/token", []byte("the-token"), 0o600))
	job := w.failJob("--keep-failed 10m --secret token:$SHARED/token", `test -s $WEIR_SECRETS/token || exit 0`)
	w.expect(fmt.Sprintf(`echo 'echo ${WEIR_SECRETS-none}; ! grep -r the-token ..' | weir shell %d`, job),
		result{Out: "none\n", Err: "--allow-shell --secret token:FILE"})
	again := fmt.Sprintf(`weir exec --job %d --secret token:$SHARED/token %%s -- sh -c 'wc -c <$WEIR_SECRETS/token'`, job)
	w.expect(fmt.Sprintf(again, ""), result{Code: 255, Err: "need --allow-shell"})
	w.expect(fmt.Sprintf(again, "--allow-shell"), result{Out: "9\n", Err: "directory of job"})
}

func testKeptDirectory(w *world) {
	job := w.failJob(`--keep-failed 10m --cache build`, `pwd >build/path; echo home >~/file; echo tmp >$TMPDIR/file; rm sub/file`)
	w.expectOffer(job, "in its directory")
	// Take one of the worker's two slots. The next command can run only because the kept directory
	// holds no slot.
	w.startDetached("")
	w.expect(fmt.Sprintf(`weir exec --job %d -- sh -c 'test $(cat build/path) = $PWD && cat ~/file $TMPDIR/file && ls sub && touch mine'`, job),
		result{Out: "home\ntmp\n", Err: "as the failure left it"})
	w.expect(fmt.Sprintf(`weir exec --job %d -- ls mine`, job), result{Out: "mine\n", Err: "as your last command there left it"})
	w.expect(`weir cache clear >/dev/null 2>&1`, result{})
	w.expect(fmt.Sprintf(`weir exec --job %d -- ls sub`, job), result{Out: "file\n", Err: "does not have the directory"})
}

func testKeptDirectoryIsPrivate(w *world) {
	job, dir := w.failJob("--keep-failed 10m", "touch private"), w.Dir
	w.RunAsAdmin("client", "add", "stranger", "--file", dir+"/stranger.cap")
	for _, name := range []string{"admin", "stranger"} {
		if r := w.runScript(fmt.Sprintf(`weir exec --connect %s/%s.cap --job %d -- ls`, dir, name, job)); r.Code != 255 ||
			r.Out != "" || strings.Contains(r.Err, "--client") {
			w.Errorf("%s: %+v", name, r)
		}
	}
	command := &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: []string{"test", "!", "-e", "private"}}}
	opening := &pb.JobSpec{Kind: command, Reopens: job, KeptOn: "w1"}
	for _, spec := range []*pb.JobSpec{opening, {Kind: command, KeepFailedMs: 60_000}} {
		if _, err := w.AdminClient.Submit(w.Context(), &pb.SubmitRequest{Pool: "p", Client: "me", Spec: spec}); client.Reason(err) != reason.Denied {
			w.Errorf("%v on behalf of the client: %v", spec, err)
		}
	}
	_, err := w.DialFile(dir+"/stranger.cap").Submit(w.Context(), &pb.SubmitRequest{Pool: "p", Spec: opening})
	w.Must(err)
	w.expectOutcome(pb.OutcomeKind_OUTCOME_SUCCEEDED)

	w.RunAsAdmin("job", "rerun", fmt.Sprint(job))
	if log := w.RunAsAdmin("logs", fmt.Sprint(w.expectOutcome(pb.OutcomeKind_OUTCOME_FAILED).Id)); strings.Contains(log, "is kept") {
		w.Errorf("an admin's rerun:\n%s", log)
	}
}

func testKeptDirectoryExpires(w *world) {
	job := w.failJob("--keep-failed 1s", "touch short-lived")
	w.WaitUntil("the directory to expire", func() bool {
		return strings.Contains(w.runScript(fmt.Sprint("weir job show ", job)).Out, "with its source")
	})
	w.expect(fmt.Sprintf(`weir exec --job %d -- ls`, job), result{Out: "sub\n", Err: "has expired"})
}

func testKeptDirectoryOnItsWorker(w *world) {
	job := w.failJob("--keep-failed 10m", "touch built")
	w.startWorker("w2", 4)
	w.Cleanup(w.workers["w2"].Kill)
	for range 3 {
		w.expect(fmt.Sprintf(`weir exec --job %d -- ls`, job), result{Out: "built\nsub\n", Err: "directory of job"})
	}
	w.RunAsAdmin("worker", "pause", "p", "w2")
	wide := w.startDetached("--slots 2")
	w.RunAsAdmin("worker", "unpause", "p", "w2")
	waiting := w.startOnTerminal(w.Binary, "exec", "--job", fmt.Sprint(job), "--", "ls")
	w.WaitUntil("the job to be queued", func() bool { return w.findLastJob().Id > wide.Id })
	w.RunAsAdmin("worker", "pause", "p", "w1")
	waiting.typeAndAwait("", "on worker w1, which has stopped taking jobs")
	waiting.expectExit(0)
	w.cancelJob(wide)
	w.expect(fmt.Sprintf(`weir exec --job %d -- ls`, job), result{Out: "sub\n", Err: "on worker w1, which takes no jobs now"})
	w.RunAsAdmin("worker", "pause", "p", "w2")
	w.RunAsAdmin("worker", "unpause", "p", "w1")
}
