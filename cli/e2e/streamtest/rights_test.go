//go:build linux && !quick

package streamtest

import (
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

func TestRights(t *testing.T) {
	t.Parallel()
	startWorld(t, 1, 4).runSubtests(map[string]func(*world){
		"only-the-client": testOnlyTheClient, "only-commands": testOnlyCommands, "secrets": testSecrets, "audit": testAudit,
		"revocation": testRevocation, "pool": testPoolForbidsTerminals,
	})
}

// runGuest runs a second process in a job, with the capability in a file.
func (w *world) runGuest(file string, job *pb.Job, argv ...string) (string, error) {
	var output strings.Builder
	_, err := w.DialFile(file).AttachGuest(w.Context(), job, &pb.GuestProcess{Argv: argv}, client.Console{Stdout: &output, Stderr: io.Discard})
	return output.String(), err
}

// startDetached submits a job that sleeps, and waits until it runs.
func (w *world) startDetached(flags string) *pb.Job {
	r := w.runScript(`weir submit --detach ` + flags + ` -- sleep 600`)
	if r.Code != 0 {
		w.Fatalf("%+v", r)
	}
	w.WaitUntil("the job to run", func() bool { return len(w.findLastJob().Attempts) > 0 })
	return w.findLastJob()
}

func testOnlyTheClient(w *world) {
	job, dir := w.startDetached("--allow-shell"), w.Dir
	w.RunAsAdmin("client", "add", "other", "--file", dir+"/other.cap")
	for _, kind := range []string{"operator", "read"} {
		w.RunAsAdmin("cap", "create", kind, "--file", dir+"/"+kind+".cap")
	}
	for _, name := range []string{"admin", "operator", "read", "worker", "other"} {
		if _, err := w.runGuest(dir+"/"+name+".cap", job, "true"); client.Reason(err) != reason.Denied {
			w.Errorf("%s: %v", name, err)
		}
	}
	if output, err := w.runGuest(w.user, job, "echo", "in"); output != "in\n" || err != nil {
		w.Errorf("its own client: %q, %v", output, err)
	}
	if _, err := w.runGuest(w.user, w.startDetached(""), "true"); !strings.Contains(client.Message(err), "--allow-shell") {
		w.Errorf("a job without --allow-shell: %v", err)
	}
	spec := &pb.JobSpec{Streams: true, Kind: &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: []string{"true"}}}}
	if _, err := w.AdminClient.Submit(w.Context(), &pb.SubmitRequest{Pool: "p", Client: "me", Spec: spec}); client.Reason(err) != reason.Denied {
		w.Errorf("streams on behalf of a client: %v", err)
	}
}

func testOnlyCommands(w *world) {
	w.expect(`weir submit --detach --allow-shell --kind lint`, result{Code: 4, Err: "only a command"})
}

func testSecrets(w *world) {
	w.Must(os.WriteFile(w.shared+"/secret", []byte("hunter2"), 0o600))
	const run, show = `weir exec --secret s:$SHARED/secret `, ` -- sh -c 'cat; cat $WEIR_SECRETS/s'`
	w.expect(`echo input | `+run+show, result{Code: 255, Err: "--allow-shell"})
	w.expect(run+`--tty`+show, result{Code: 255, Err: "--allow-shell"})
	w.expect(run+show, result{Out: "***"})
	w.expect(`echo input | `+run+`--allow-shell`+show, result{Out: "input\nhunter2"})
	if log := w.RunAsAdmin("logs", "-f", fmt.Sprint(w.findLastJob().Id)); !strings.Contains(log, "input\n***") {
		w.Errorf("the log:\n%s", log)
	}
	w.startSleeper("", "--secret", "s:"+w.shared+"/secret")
	job := w.findLastJob()
	if _, err := w.runGuest(w.user, job, "true"); !strings.Contains(client.Message(err), "has secrets") {
		w.Errorf("a second process: %v", err)
	}
}

func testAudit(w *world) {
	w.startSleeper("", "--tty")
	job := w.findLastJob()
	_, err := w.runGuest(w.user, job, "true")
	w.Must(err)
	audit, err := w.AdminClient.Admin().ListChanges(w.Context(), &pb.ListChangesRequest{Last: true, Limit: 2})
	w.Must(err)
	for i, action := range []string{"job.terminal", "job.exec"} {
		if c := audit.Changes[i]; c.Action != action || c.Target != fmt.Sprint(job.Id) || c.KnownAs != "me" {
			w.Errorf("the audit has %v, want %s", c, action)
		}
	}
}

func testRevocation(w *world) {
	w.user = w.Path("revoked.cap")
	w.RunAsAdmin("cap", "create", "submit", "--client", "me", "--note", "doomed", "--file", w.user)
	list, err := w.AdminClient.Admin().ListCapabilities(w.Context(), &pb.ListCapabilitiesRequest{})
	w.Must(err)
	t := w.startBash()
	t.typeAndAwait("while echo busy-$?; do sleep 0.01; done\r", "busy-0")
	for _, c := range list.Capabilities {
		if c.Note == "doomed" {
			w.RunAsAdmin("cap", "revoke", c.Id)
		}
	}
	t.expectExit(255)
	t.typeAndAwait("", "revoked")
	if job := w.expectOutcome(pb.OutcomeKind_OUTCOME_CANCELLED); !strings.Contains(job.Outcome.Message, "capability") {
		w.Errorf("the job has ended with %v", job.Outcome)
	}
}

func testPoolForbidsTerminals(w *world) {
	job := w.startDetached("--allow-shell")
	w.RunAsAdmin("pool", "set", "p", "--terminals=off")
	defer w.RunAsAdmin("pool", "set", "p", "--terminals=on")
	w.expect(`weir exec --tty -- true`, result{Code: 255, Err: "forbids terminals"})
	if _, err := w.runGuest(w.user, job, "true"); client.Reason(err) != reason.Denied {
		w.Errorf("a second process: %v", err)
	}
	t := w.startOnTerminal(w.Binary, "exec", "--", "sh", "-c", "test -t 1 || echo has-pipes")
	t.typeAndAwait("", "has-pipes")
	t.expectExit(0)
}
