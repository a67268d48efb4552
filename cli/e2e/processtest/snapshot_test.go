//go:build linux

package processtest

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// A cluster under load is saved, restored over itself, and restored after all of its nodes have lost their
// disks. The worker and the client keep their capabilities.
func TestSnapshots(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	// The default profile has longer timeouts, which avoids elections on a busy machine.
	w := start(t, local.Config{})
	w.createClient("tests")
	ci := w.createClient("ci")
	w.worker("linux", "w", w.createPool("linux", nil), 4)
	build := func() {
		w.ok(ci, "submit", "--pool", "linux", "--artifact", "out", "--", "sh", "-c", "echo hello | tee out")
	}
	build()
	known := w.gatedJob("linux", "known")
	w.WaitUntil("a build that the snapshot knows", func() bool { return w.isJobAlive("known") })

	file := w.Path("weir.snap")
	_, followers := w.FindLeader()
	w.Must(os.Symlink(file, file+".link")) // the snapshot must be written to the link's target
	w.ok(w.capabilityFor(w.AdminFile, followers[0]), "snapshot", "save", file+".link")
	if out := w.ok("", "snapshot", "inspect", file); !strings.Contains(out, "1 running, 1 finished") {
		t.Errorf("the snapshot has\n%s", out)
	}

	build()
	lost := w.gatedJob("linux", "lost")
	late := w.createClient("late")
	w.WaitUntil("a build that the snapshot does not know", func() bool { return w.isJobAlive("lost") })
	w.ok(w.capabilityFor(w.AdminFile, followers[1]), "snapshot", "restore", file, "--yes")
	w.WaitUntil("its end", func() bool { return !w.isJobAlive("lost") })
	w.waitForRetryAfterRestore(known, 2)
	w.checkRefused(w.weir(w.AdminFile, "job", "show", fmt.Sprint(lost)), 4, "has been removed")
	w.checkRefused(w.weir(late, "jobs"), 4, "does not know the capability")
	build()
	if log := w.ok(ci, "logs", "1"); !strings.Contains(log, "hello") {
		t.Errorf("the log of a build before the snapshot is %q", log)
	}

	w.ok(w.AdminFile, "snapshot", "save", file)
	build()
	lost = w.jobsOf("linux")[0].Id
	for _, n := range w.Nodes {
		w.Must(n.Process.Stop())
		w.Must(os.RemoveAll(n.DataDir()))
	}
	for i := range w.Nodes {
		w.Must(w.StartNode(i))
	}
	node := w.Nodes[0]
	asNode := []string{"snapshot", "restore", file, "--yes", "--tls-dir", node.TLSDir(), "--node", node.Address}
	starting := func(a answer) bool { return a.Code == 3 }
	w.checkRefused(w.repeatWhile("", asNode, starting), 4, "the snapshot is of cluster", "--other-cluster")
	undoDir := t.TempDir()
	w.ok("", append(asNode, "--other-cluster", "--undo-dir", undoDir)...)
	if saved, _ := os.ReadDir(undoDir); len(saved) > 0 {
		t.Errorf("weir keeps %v to undo a restore into empty nodes", saved)
	}
	w.waitForRetryAfterRestore(known, 3)
	build()
	w.checkRefused(w.weir(ci, "logs", "1"), 4, "log not restored")
	w.checkAnswer(w.weir(ci, "job", "show", "1"), 0, "lost (they were")
	// No new job may reuse the id of the job that the restore lost.
	w.checkRefused(w.weir(ci, "job", "show", fmt.Sprint(lost)), 4, "lost in a restore")
}

// waitForRetryAfterRestore waits until the given attempt of a job runs, and checks that the restore
// ended the previous attempt.
func (w *world) waitForRetryAfterRestore(job uint64, attempt int) {
	w.t.Helper()
	w.awaitAttempt(job, attempt)
	before := w.job(job).Attempts[attempt-2].Outcome
	if before.GetKind() != pb.OutcomeKind_OUTCOME_WORKER_LOST || !strings.Contains(before.GetMessage(), "restored from a snapshot") {
		w.t.Errorf("attempt %d of job %d ended with %v", attempt-1, job, before)
	}
}

// A job that is queued in a snapshot runs its attempt 1 twice: before the restore and after it. The
// two logs must not be joined.
func TestRestoreDoesNotJoinTwoLogs(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	w := start(t, local.Config{Nodes: 1})
	capFile, ci, file := w.createPool("p", nil), w.DialFile(w.createClient("ci")), w.Path("weir.snap")
	job, err := ci.Submit(w.ctx, submit("p", "sh", "-c", "while echo pid $$; do sleep 0.05; done"))
	w.Must(err)
	w.ok(w.AdminFile, "snapshot", "save", file)
	w.worker("p", "w", capFile, 2)

	var log, first, why string
	w.Must(ci.Tail(w.ctx, &pb.ReadLogRequest{Job: job.Job, Attempt: 1, Follow: true}, func(d *pb.LogData) error {
		log, why = log+string(d.Data), d.IncompleteWhy
		for _, line := range regexp.MustCompile(`pid \d+\n`).FindAllString(log, -1) {
			if first == "" {
				first = line
				w.ok(w.AdminFile, "snapshot", "restore", file, "--yes")
			}
			if line != first {
				return fmt.Errorf("one log has the output of two builds: %q", log)
			}
		}
		return nil
	}))
	if !strings.Contains(why, "started the attempt again") {
		t.Errorf("the log ended because %q", why)
	}
}
