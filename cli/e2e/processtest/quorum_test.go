//go:build linux

package processtest

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// answerWithin is the longest time that a command may take to report a lost quorum. proto/client
// tests the limit with a fake clock.
const answerWithin = 5 * time.Second

// TestLostQuorum stops two of three nodes. Every command reports the lost quorum in time, stale
// reads work, and a submit keeps retrying until the quorum is back.
func TestLostQuorum(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	w := start(t, local.Config{})
	capFile := w.createPool("p", nil)
	ci := w.createClient("ci")
	w.createClient("tests")
	w.worker("p", "w1", capFile, 4)
	id := strings.TrimSpace(w.ok(ci, "submit", "--pool", "p", "--detach", "--", "echo", "hello"))
	_, err := w.readLog(w.AdminClient, 1, 1)
	w.Must(err)
	running := w.gatedJob("p", "job")
	w.WaitUntil("the build", func() bool { return w.isJobAlive("job") })
	// left is the node that keeps running. It must be one of the two nodes that have the build log.
	var left *local.Node
	var down []*local.Node
	for _, n := range w.Nodes {
		if left == nil && hasLogText(n, "hello") {
			left = n
		} else {
			down = append(down, n)
		}
	}
	w.WaitUntil("the last node to know all", func() bool {
		done, err := w.adminFor(left).Jobs().GetJob(w.ctx, &pb.GetJobRequest{Id: 1, Stale: true})
		runs, err2 := w.adminFor(left).Jobs().GetJob(w.ctx, &pb.GetJobRequest{Id: running, Stale: true})
		return err == nil && done.State == pb.JobState_JOB_STATE_SETTLED && done.Attempts[0].Log != nil &&
			err2 == nil && runs.State == pb.JobState_JOB_STATE_RUNNING
	})
	wait := fmt.Sprintf("while ! [ -e %s/go-on ]; do sleep 0.05; done", w.shared)
	build := w.startWeir(ci, "submit", "--pool", "p", "--", "sh", "-c", wait)
	brief := w.startWeir(ci, "submit", "--pool", "p", "--retry-for", "10s", "--", "sh", "-c", wait)
	log := w.startWeir(w.AdminFile, "logs", "-f", "--retry-for", "10s", fmt.Sprint(running))
	events := w.startWeir(w.AdminFile, "events", "-f", "--from", "1")
	w.WaitUntil("all to be followed", func() bool {
		return events.out.Contains("job-started") && build.out.Contains("Building on w1") &&
			brief.out.Contains("Building on w1") && log.out.Contains("Building on w1")
	})
	w.ok(w.AdminFile, "raft", "may-stop", down[0].Name, "--wait", "1m")
	for _, n := range down {
		w.killNode(n)
	}

	w.checkFollowersReportLostQuorum(left, []*command{build, events}, brief, log)
	events.signal(syscall.SIGINT)
	events.wait()
	w.checkSaysWhyInTime(left, w.AdminFile, "logs", "-f", fmt.Sprint(running))
	w.checkEveryCommandAnswers(left, ci, id, fmt.Sprint(running))
	w.checkStaleReads(ci, id)
	w.checkSubmitSurvivesOutage(ci, left, down[0])
	w.checkNoSecondNodeMayStop(left, down[1])
	w.RestartNode(down[1])
	w.touch("job-1")
	w.waitForJob(running)
	w.touch("go-on")
	w.checkRodeOutEachOutage(build.wait())
}

// checkRodeOutEachOutage checks that a followed build has succeeded, and has reported each outage
// once. A busy machine may add outages, and a notice of a slow submit, to the outage of the test.
func (w *world) checkRodeOutEachOutage(a answer) {
	w.t.Helper()
	betweenRecoveries := strings.Split(a.Err, "the cluster answers again")
	repeatsOutage := func(text string) bool { return strings.Count(text, "the cluster does not answer; waiting for it") > 1 }
	if a.Code != 0 || len(betweenRecoveries) < 2 || slices.ContainsFunc(betweenRecoveries, repeatsOutage) {
		w.t.Errorf("a followed build that rode it out: exit code %d: %s", a.Code, a.Err)
	}
}

// checkNoSecondNodeMayStop checks that three commands agree that no second node may be stopped.
func (w *world) checkNoSecondNodeMayStop(up, down *local.Node) {
	w.t.Helper()
	w.WaitUntil("weir raft may-stop to refuse", func() bool {
		r := w.weir(w.AdminFile, "raft", "may-stop", up.Name, "--json")
		return r.Code == 4 && json.Valid([]byte(r.Out)) && strings.Contains(r.Out, down.Name+" does not answer")
	})
	w.WaitUntil("weir status to agree", func() bool {
		out := w.weir(w.AdminFile, "status").Out
		return strings.Contains(out, "Do not stop") && !strings.Contains(out, "May be stopped") // not even the one that is down
	})
	w.WaitUntil("weir raft list to agree", func() bool {
		out := w.weir(w.AdminFile, "raft", "list").Out
		return strings.Count(out, " no\n") == 2 && strings.Count(out, " yes\n") == 1
	})
	w.checkRefused(w.weir(w.AdminFile, "raft", "may-stop", "n9"), 2, "no node")
}

// hasLogText reports whether a node's logs contain a text.
func hasLogText(n *local.Node, text string) bool {
	segments, _ := filepath.Glob(n.DataDir() + "/logs/*")
	return slices.ContainsFunc(segments, func(file string) bool {
		data, _ := os.ReadFile(file)
		return strings.Contains(string(data), text)
	})
}

// waitForLostQuorumMessage waits until c has printed the error for a lost quorum, which lists each
// node's answer.
func (w *world) waitForLostQuorumMessage(left *local.Node, c *command) {
	w.t.Helper()
	w.WaitUntil("weir "+c.cmd.Args[1]+" to say what each node says", func() bool {
		return !slices.ContainsFunc(w.lostQuorumMessage(left), func(part string) bool { return !c.err.Contains(part) })
	})
}

// checkSaysWhyInTime checks that a command that keeps retrying still reports the lost quorum within
// answerWithin.
func (w *world) checkSaysWhyInTime(left *local.Node, capFile string, args ...string) {
	w.t.Helper()
	c := w.startWeir(capFile, args...)
	w.waitForLostQuorumMessage(left, c)
	testenv.CheckTimeIfTimed(w.t, "the message of weir "+strings.Join(args, " "), time.Since(c.begun), answerWithin)
	c.signal(syscall.SIGKILL)
	c.wait()
}

// checkFollowersReportLostQuorum checks that commands that follow a build report the lost quorum.
// The commands in brief must then give up, and those in waiting must keep running.
func (w *world) checkFollowersReportLostQuorum(left *local.Node, waiting []*command, brief ...*command) {
	w.t.Helper()
	for _, c := range slices.Concat(brief, waiting) {
		w.waitForLostQuorumMessage(left, c)
	}
	for _, c := range brief {
		if a := c.wait(); a.Code != 3 {
			w.t.Errorf("weir %s ended with exit code %d: %s", strings.Join(c.cmd.Args[1:], " "), a.Code, a.Err)
		}
	}
	if !brief[0].err.Contains("keeps running; `weir logs -f") {
		w.t.Errorf("weir submit does not say what becomes of the build: %s", brief[0].err)
	}
	for _, c := range waiting {
		if c.hasExited() {
			w.t.Errorf("weir %s does not wait: %s", c.cmd.Args[1], c.err)
		}
		w.t.Logf("weir %s was told:\n%s", c.cmd.Args[1], c.err)
	}
}

// checkEveryCommandAnswers runs every command that needs a quorum, several in parallel, and checks
// that each fails in time with exit code 3.
func (w *world) checkEveryCommandAnswers(left *local.Node, ci, id, running string) {
	w.t.Helper()
	check := func(capFile string, args ...string) func() error {
		return func() error {
			a, what := w.startWeir(capFile, args...).wait(), strings.Join(args, " ")
			testenv.CheckTimeIfTimed(w.t, "weir "+what, a.took, answerWithin)
			if a.Code != 3 {
				w.t.Errorf("weir %s: exit code %d: %s", what, a.Code, a.Err)
			}
			for _, part := range w.lostQuorumMessage(left) {
				if !strings.Contains(a.Err, part) {
					w.t.Errorf("weir %s does not say %q: %s", what, part, a.Err)
				}
			}
			return nil
		}
	}
	var group errgroup.Group
	group.SetLimit(6)
	for _, args := range [][]string{
		{"jobs"}, {"job", "show", id}, {"job", "explain", id}, {"job", "cancel", id},
		{"submit", "--pool", "p", "--retry-for", "3s", "--", "true"},
		{"submit", "--pool", "p", "--retry-for", "3s", "--detach", "--", "true"},
	} {
		group.Go(check(ci, args...))
	}
	for _, args := range [][]string{
		{"logs", running}, {"raft", "list"}, {"raft", "transfer"}, {"raft", "remove", "n1"}, {"pool", "list"}, {"pool", "show", "p"},
		{"pool", "create", "q"}, {"pool", "set", "p", "--attempts", "2"}, {"pool", "delete", "p"}, {"client", "list"},
		{"client", "add", "x"}, {"client", "remove", "ci"}, {"cap", "list"}, {"cap", "create", "read"}, {"cap", "revoke", "cap-2"},
		{"worker", "list"}, {"worker", "forget", "p", "w1"}, {"worker", "pause", "p", "w1"}, {"worker", "drain", "p", "w1"},
		{"worker", "update", "p"}, {"worker", "show", "p", "w1"}, {"worker", "evict", "p", "w1"}, {"worker", "exec", "p", "--", "true"},
		{"pool", "pause", "p"}, {"client", "set-rate", "ci", "2"}, {"raft", "add", "n9", "127.0.0.1:9", "--name", "n9"},
		{"job", "rerun", id}, {"audit"}, {"audit", "-f"},
	} {
		group.Go(check(w.AdminFile, args...))
	}
	w.Must(group.Wait())
}

// lostQuorumMessage returns the parts of the error expected when one node is left: which nodes were asked, what each
// said, and what to do.
func (w *world) lostQuorumMessage(left *local.Node) []string {
	parts := []string{"node " + left.Name + " is ", "connection refused", "A majority of the nodes must run", "--stale"}
	for _, n := range w.Nodes {
		parts = append(parts, n.Address)
	}
	return parts
}

// checkStaleReads checks the commands that work without a quorum, with --stale where they need it.
func (w *world) checkStaleReads(ci, id string) {
	w.t.Helper()
	for _, args := range [][]string{{"jobs"}, {"job", "show", id}} {
		if out := w.ok(ci, append(args, "--stale")...); !strings.Contains(out, "succeeded") {
			w.t.Errorf("weir %s --stale: %s", strings.Join(args, " "), out)
		}
	}
	for args, want := range map[string]string{
		"pool list": "p", "pool show p": "0 of 1", "worker list": "w1", "client list": "ci", "cap list": "admin", "raft list": "voter",
	} {
		if out := w.ok(w.AdminFile, append(strings.Fields(args), "--stale")...); !strings.Contains(out, want) {
			w.t.Errorf("weir %s --stale: %s", args, out)
		}
	}
	if r := w.weir(w.AdminFile, "status"); r.Code != 3 || strings.Count(r.Out, "connect") < 2 ||
		strings.Contains(r.Out, "weir raft") || strings.Contains(r.Out, "(ok)") || !strings.Contains(r.Out, "weir server recover") {
		w.t.Errorf("weir status: exit code %d, %s", r.Code, r.Out)
	}
	if r := w.weir(w.AdminFile, "raft", "may-stop", "n1"); r.Code != 3 || !strings.Contains(r.Out, "no quorum") {
		w.t.Errorf("weir raft may-stop: exit code %d, %s%s", r.Code, r.Out, r.Err)
	}
	for _, args := range [][]string{{"logs", id}, {"logs", "-f", id}} {
		if out := w.ok(ci, args...); !strings.Contains(out, "hello\n") {
			w.t.Errorf("weir %s of a complete log: %q", strings.Join(args, " "), out)
		}
	}
}

// checkSubmitSurvivesOutage submits twice with one key while there is no quorum; one node
// comes back, and both find the same job.
func (w *world) checkSubmitSurvivesOutage(ci string, left, back *local.Node) {
	w.t.Helper()
	args := []string{"submit", "--pool", "p", "--request-key", "step-7", "--detach", "-o", "json", "--", "echo", "once"}
	w.checkSaysWhyInTime(left, ci, args...)
	first, second := w.startWeir(ci, args...), w.startWeir(ci, args...)
	w.waitForLostQuorumMessage(left, first)
	w.waitForLostQuorumMessage(left, second)
	w.RestartNode(back)
	var jobs []string
	repeats := 0
	for _, a := range []answer{first.wait(), second.wait(), w.weir(ci, args...)} {
		var reply struct {
			Job    string
			Repeat bool
		}
		if err := json.Unmarshal([]byte(a.Out), &reply); err != nil || a.Code != 0 {
			w.t.Fatalf("a submit that rode it out: exit code %d, %v: %s%s", a.Code, err, a.Out, a.Err)
		}
		jobs = append(jobs, reply.Job)
		if reply.Repeat {
			repeats++
		}
	}
	// All three may count as repeats, because the reply to the first submit may have been lost.
	if len(slices.Compact(jobs)) != 1 || repeats < 2 {
		w.t.Errorf("three submits with one key: jobs %v, %d of them found again", jobs, repeats)
	}
	if out := w.ok(ci, "submit", "--pool", "p", "--request-key", "step-7", "--", "echo", "once"); !strings.Contains(out, "once\n") {
		w.t.Errorf("a fourth submit with the key: %q", out)
	}
}

func nodeLog(n *local.Node) string {
	text, _ := os.ReadFile(n.Dir + "/log")
	return string(text)
}
