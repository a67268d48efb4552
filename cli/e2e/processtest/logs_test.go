//go:build linux

package processtest

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"hash"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// The long test log consists of numbered lines of lineBytes each. The build prints longLines at
// once, and then one line at a time until a stop file appears.
//
// Those 20 MB compress to more than a node keeps in memory for one log. A much longer log would make
// the test depend on the CPU's speed: after a failover the nodes hash the whole log again, and
// a reader waits only ten seconds for that.
const (
	lineBytes = len("line ") + 10 + len(lineRest) + 1
	lineRest  = " of a log that is long, and is written very fast    "
	longLines = 300_000
)

func longScript(written, stop string) string {
	return fmt.Sprintf(`seq -f 'line %%010.0f%[4]s' 1 %[1]d
i=%[1]d
: >%[3]s
while ! [ -e %[2]s ]; do
	i=$((i+1)); printf 'line %%010d%[4]s\n' $i; sleep 0.02
done
`, longLines, stop, written, lineRest)
}

// reader verifies the long test log as it arrives, and records when the last bytes came.
type reader struct {
	mu     sync.Mutex
	rest   []byte
	lines  int
	bytes  int
	digest hash.Hash
	last   time.Time
	err    error
}

func newReader() *reader { return &reader{digest: sha256.New()} }

func (r *reader) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.bytes, r.last = r.bytes+len(p), time.Now()
	r.digest.Write(p) // never fails
	r.rest = append(r.rest, p...)
	rest := r.rest
	for r.err == nil {
		line, after, ok := bytes.Cut(rest, []byte("\n"))
		if !ok {
			break
		}
		rest = after
		r.check(string(line))
	}
	r.rest = append(r.rest[:0], rest...)
	return len(p), r.err
}

func (r *reader) check(line string) {
	if number, ok := strings.CutPrefix(line, "line "); ok {
		number, ok = strings.CutSuffix(number, lineRest)
		if n, err := strconv.Atoi(number); ok && len(number) == 10 && err == nil && n == r.lines+1 {
			r.lines++
			return
		}
	}
	if (r.lines == 0 && strings.HasPrefix(line, "Building on ")) || line == "Job succeeded" {
		return
	}
	r.err = fmt.Errorf("after %d lines: %q", r.lines, line)
}

func (r *reader) state() (bytes int, last time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.bytes, r.last
}

// TestLogs checks build logs when nodes and workers die.
func TestLogs(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	w := start(t, local.Config{})
	w.createClient("tests")
	t.Run("failover", func(t *testing.T) { testLogFailover(w.forSubtest(t)) })
	t.Run("unsealed", func(t *testing.T) { testIncompleteLog(w.forSubtest(t)) })
}

// keepalive is how long a node waits before it probes a silent peer. A process's death must be noticed
// sooner.
const keepalive = 10 * time.Second

// The leader dies after a build has written 20 MB of log, which a client is reading through a follower. The
// build keeps writing. Then the worker dies; the log remains on every node.
func testLogFailover(w *world) {
	capFile := w.createPool("long", nil)
	worker := w.worker("long", "writer", capFile, 1)
	req := submit("long", "sh", "-c", longScript(filepath.Join(w.shared, "written"), filepath.Join(w.shared, "stop")))
	req.Client = "tests"
	made, err := w.AdminClient.Submit(w.ctx, req)
	w.Must(err)
	_, followers := w.FindLeader()
	seen := newReader()
	id := fmt.Sprint(made.Job)
	follower := w.startWeirWithStdout(seen, w.capabilityFor(w.AdminFile, followers[0]), "logs", "-f", id)
	w.WaitUntil("20 MB to be written", func() bool { return w.exists("written") })
	leader, late := w.measureLogPause(seen, followers[0])
	if late > keepalive {
		w.t.Errorf("new bytes came %v after the failover: something has waited for a keepalive", late)
	}
	took := w.WaitUntil("all that was written", func() bool { n, _ := seen.state(); return n > longLines*lineBytes })
	w.t.Logf("the reader had all of it %v later", took.Round(time.Millisecond))
	w.touch("stop")
	if a := follower.wait(); a.Code != 0 || seen.err != nil {
		w.t.Fatalf("weir logs -f: exit code %d, %v: %s", a.Code, seen.err, a.Err)
	}
	if j := w.waitForJob(made.Job); len(j.Attempts) != 1 || j.Outcome.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		w.t.Errorf("the job: %v", j)
	}
	worker.Kill()
	w.RestartNode(leader)
	for _, n := range w.Nodes {
		digest := sha256.New()
		err := w.adminFor(n).Tail(w.ctx, &pb.ReadLogRequest{Job: made.Job, Attempt: 1}, func(d *pb.LogData) error {
			_, err := digest.Write(d.Data)
			return err
		})
		if err != nil || !bytes.Equal(digest.Sum(nil), seen.digest.Sum(nil)) {
			w.t.Errorf("the log from %s is another: %v", n.Name, err)
		}
	}
	w.t.Logf("%d lines, %d MB, the same from every node without its worker", seen.lines, seen.bytes/1e6)
}

// measureLogPause kills the leader. It returns the killed node, and the time from the election
// until new log bytes reached a client that reads through follower.
func (w *world) measureLogPause(seen *reader, follower *local.Node) (killed *local.Node, pause time.Duration) {
	w.t.Helper()
	killed = w.leaderOtherThan(follower)
	had, _ := seen.state()
	began := time.Now()
	w.killNode(killed)
	w.WaitUntil("another leader", func() bool { n, _ := w.FindLeader(); return n != killed })
	elected := time.Now()
	w.WaitUntil("new bytes after the failover", func() bool { _, last := seen.state(); return last.After(elected) })
	_, last := seen.state()
	pause = last.Sub(elected)
	w.t.Logf("%d MB were read when the leader died; there was another after %v, and new bytes reached `weir logs -f` through a follower %v after that",
		had/1e6, elected.Sub(began).Round(time.Millisecond), pause.Round(time.Millisecond))
	return killed, pause
}

// leaderOtherThan returns the leader. If that is the given node, as can happen on a busy machine, it transfers
// leadership first.
func (w *world) leaderOtherThan(not *local.Node) *local.Node {
	w.t.Helper()
	n, others := w.FindLeader()
	if n == not {
		w.WaitUntil("another leader", func() bool {
			// Ignore failures: the transfer may be refused while the target node is busy.
			w.weir(w.AdminFile, "raft", "transfer", others[0].Name)
			n, _ = w.FindLeader()
			return n != not
		})
	}
	return n
}

// A worker dies in the middle of a build and stays down. The log so far can be read; the reader is told which
// worker has the rest, and does not mistake the log for complete.
func testIncompleteLog(w *world) {
	capFile := w.createPool("gone", &pb.PoolConfig{Attempts: 1, LeaseTtlMs: 4000})
	worker := w.worker("gone", "mortal", capFile, 1)
	req := submit("gone", "sh", "-c", "echo these lines; echo came before; exec sleep 1000")
	req.Client = "tests"
	made, err := w.AdminClient.Submit(w.ctx, req)
	w.Must(err)
	const came = "Building on mortal\nthese lines\ncame before\n"
	id := fmt.Sprint(made.Job)
	w.WaitUntil("the lines", func() bool { return w.weir(w.AdminFile, "logs", id).Out == came })
	follower := w.startWeir(w.AdminFile, "logs", "-f", id)
	w.WaitUntil("the lines to be followed", func() bool { return follower.out.String() == came })
	worker.Kill()
	if j := w.waitForJob(made.Job); j.Outcome.Kind != pb.OutcomeKind_OUTCOME_LOST {
		w.t.Errorf("the job: %v", j)
	}
	a := follower.wait()
	w.checkRefused(a, 8, "the log is incomplete", "worker mortal of pool gone holds the rest", "last heard")
	w.t.Logf("who followed the log heard: %s", strings.TrimSpace(a.Err))
	for _, n := range w.Nodes {
		a := w.weir(w.capabilityFor(w.AdminFile, n), "logs", id)
		w.checkRefused(a, 8, "worker mortal of pool gone holds the rest")
		if a.Out != came {
			w.t.Errorf("from %s: %q", n.Name, a.Out)
		}
	}
	// When the worker comes back, it delivers the rest of the log.
	worker = w.worker("gone", "mortal", capFile, 1)
	w.WaitUntil("the log to be complete", func() bool { a = w.weir(w.AdminFile, "logs", id); return a.Code == 0 })
	if a.Out != came+"\nJob stopped by its worker: worker restarted\n" {
		w.t.Errorf("the complete log: %q", a.Out)
	}
	w.Must(worker.Stop())
}
