//go:build linux

package processtest

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// TestJobsSurviveDeathOfEveryRole kills and restarts the leader, each follower, a worker, a submitting
// command and the git server in turn, while clients keep submitting builds. Afterwards it checks the
// cluster against the ledger.
func TestJobsSurviveDeathOfEveryRole(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	// Use the wal log store, because other tests kill nodes that use bolt.
	w := start(t, local.Config{LogStore: "wal"})
	capFile := w.createPool("p", &pb.PoolConfig{BackoffMs: 50, Attempts: 5})
	ci := w.createClient("ci")
	w.worker("p", "w1", capFile, 3)
	second := w.worker("p", "w2", capFile, 3)
	load := w.beginLoad(w.DialFile(ci))

	leader, followers := w.FindLeader()
	w.killNode(leader)
	w.WaitUntil("another leader", func() bool { n, _ := w.FindLeader(); return n != leader })
	w.RestartNode(leader)
	for _, n := range followers {
		w.killNode(n)
		load.waitForBuilds(5)
		w.RestartNode(n)
	}
	running := w.waitUntilBusy("w2")
	second.Kill()
	second = w.worker("p", "w2", capFile, 3)
	w.killSubmitter(ci)
	w.submitWithGitServerDown(ci)
	load.end()

	extra := w.ledger.verify(pb.OutcomeKind_OUTCOME_WORKER_RESTARTED)
	w.t.Logf("%d builds, %d attempts more than one each; %d ran on the worker as it died", len(w.ledger.jobs), extra, running)
	if extra > 3 {
		w.t.Errorf("%d attempts were repeated, and only 3 could run on the worker that died", extra)
	}
	if second.Signal(syscall.Signal(0)) != nil {
		w.t.Error("the second worker did not live to the end")
	}
}

// waitUntilBusy waits until a worker runs at least one job, and returns the number of its running
// jobs.
func (w *world) waitUntilBusy(worker string) (n uint32) {
	w.t.Helper()
	w.WaitUntil(worker+" to run builds", func() bool {
		list, err := w.AdminClient.Admin().ListWorkers(w.ctx, &pb.ListWorkersRequest{})
		w.Must(err)
		for _, k := range list.Workers {
			if k.Name == worker {
				n = k.Running
			}
		}
		return n > 0
	})
	return n
}

// load is a group of clients that each submit one build after another.
type load struct {
	w    *world
	stop chan struct{}
	work *errgroup.Group

	mu   sync.Mutex
	done int
}

const (
	submitters = 4
	atLeast    = 25 // minimum number of builds for each submitter
)

func (w *world) beginLoad(cl *client.Client) *load {
	l := &load{w: w, stop: make(chan struct{})}
	group, ctx := errgroup.WithContext(w.ctx)
	l.work = group
	for i := range submitters {
		group.Go(func() error { return l.submit(ctx, cl, fmt.Sprintf("caller-%d", i)) })
	}
	return l
}

// submit submits and follows builds until l.stop is closed and it has run the minimum number of
// builds.
func (l *load) submit(ctx context.Context, cl *client.Client, name string) error {
	for i := 0; ; i++ {
		select {
		case <-l.stop:
			if i >= atLeast {
				return nil
			}
		default:
		}
		b := build{name: fmt.Sprintf("%s build-%d", name, i), lines: 40 * (1 + i%50), pause: "0.15"}
		id, err := l.w.ledger.submit(ctx, cl, "p", b)
		if err != nil {
			return err
		}
		var log strings.Builder
		j, err := cl.Follow(ctx, &pb.WatchRequest{Id: id}, follower{&log})
		if err != nil {
			return fmt.Errorf("follow job %d: %w", id, err)
		}
		want := b.log(j.Attempts[len(j.Attempts)-1].Worker)
		if saw := log.String(); (len(j.Attempts) == 1 && saw != want) || !strings.HasSuffix(saw, want) || !strings.HasPrefix(saw, "Building on ") {
			l.w.t.Errorf("whoever followed job %d (%d attempts) saw %d bytes that are not its log, or do not end with it", id, len(j.Attempts), log.Len())
		}
		l.mu.Lock()
		l.done++
		l.mu.Unlock()
	}
}

// follower collects a job's log.
type follower struct{ log *strings.Builder }

func (follower) Event(*pb.JobEvent) error { return nil }
func (f follower) Log(d *pb.LogData) error {
	f.log.Write(d.Data)
	return nil
}

// waitForBuilds waits until some more builds have been followed to their end.
func (l *load) waitForBuilds(builds int) {
	l.w.t.Helper()
	first := l.count()
	l.w.WaitUntil("builds to go on", func() bool { return l.count() >= first+builds })
}

func (l *load) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.done
}

func (l *load) end() {
	l.w.t.Helper()
	close(l.stop)
	l.w.Must(l.work.Wait())
}

// killSubmitter kills a submitting command in the middle of its build. The build continues.
func (w *world) killSubmitter(ci string) {
	w.t.Helper()
	b := build{name: "orphan", lines: 100}
	c := w.startWeir(ci, "submit", "--pool", "p", "--", "sh", "-c", b.script(w.shared))
	w.WaitUntil("the build's first lines", func() bool { return c.out.Contains("orphan line 50\n") })
	c.signal(syscall.SIGKILL)
	if a := c.wait(); strings.Contains(a.Out, "orphan line 100") {
		w.t.Fatal("the build was over before its submitter died")
	}
	w.touch(b.name)
	w.ledger.recordJob(c.job(), b)
}

// submitWithGitServerDown submits a build of a repository whose git server is down. The attempt
// waits for the server, and says so in its log.
func (w *world) submitWithGitServerDown(ci string) {
	w.t.Helper()
	repo := newRepository(w)
	stop := repo.serve()
	args := []string{"submit", "--pool", "p", "--repo", repo.url(), "--commit", repo.commit, "--", "cat", "README"}
	if out := w.ok(ci, args...); !strings.Contains(out, "\nhello from git\n") {
		w.t.Errorf("a build of a repository: %q", out)
	}
	// Another commit, which no worker has a copy of yet.
	args[6] = repo.nextCommit()
	stop()
	c := w.startWeir(ci, args...)
	w.WaitUntil("the attempt to wait", func() bool { return c.out.Contains("git server " + repo.address + " is unavailable") })
	defer repo.serve()()
	if a := c.wait(); a.Code != 0 || !strings.Contains(a.Out, "\nhello again\n") || strings.Contains(a.Err, "worker error") {
		w.t.Errorf("after the git server came back: exit code %d, %s%s", a.Code, a.Out, a.Err)
	}
	w.t.Logf("the git server was away for %v", c.took.Round(time.Millisecond))
}
