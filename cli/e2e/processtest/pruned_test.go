//go:build linux

package processtest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// After a worker has pruned a repository from its cache, jobs for that repository no longer wait
// for that worker while another worker is idle.
func TestPrunedWorkerIsNotPreferred(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	w := start(t, local.Config{Nodes: 1})
	// Switch off learning and stealing, so that a job waits for the worker that has its cache.
	workerCap := w.createPool("p", &pb.PoolConfig{Learn: pb.Switch_SWITCH_OFF, Steal: pb.Switch_SWITCH_OFF})
	ci := w.createClient("ci")
	// With this limit, the worker keeps only the most recently used repository.
	w.worker("p", "w1", workerCap, 1, "--git-cache-limit", "1B")
	r := newRepository(w)
	defer r.serve()()
	build := func(url, hint string, argv ...string) *command {
		return w.startWeir(ci, append([]string{"submit", "--pool", "p", "--repo", url, "--commit", r.commit, "--cache-hint", hint, "--"}, argv...)...)
	}
	if a := build(r.url(), "app", "true").wait(); a.Code != 0 {
		t.Fatalf("exit code %d\n%s%s", a.Code, a.Err, a.Out)
	}
	release := filepath.Join(w.shared, "release")
	other := build(strings.Replace(r.url(), "127.0.0.1", "localhost", 1), "other", "sh",
		"-c", fmt.Sprintf("echo runs; until test -e %s; do sleep 0.05; done", release))
	w.WaitUntil("the worker to be busy with another repository", func() bool { return other.out.Contains("runs") })
	known := errors.New("the cluster knows that the first is gone")
	soon, cancel := context.WithTimeout(w.ctx, testTimeout)
	defer cancel()
	err := w.AdminClient.Events(soon, &pb.WatchEventsRequest{From: 1, Kinds: []string{"worker-pruned"}}, func(batch *pb.Events) error {
		if len(batch.Events) > 0 {
			return known
		}
		return nil
	})
	if !errors.Is(err, known) {
		t.Fatal(err)
	}
	w.worker("p", "w2", workerCap, 1)
	if a := build(r.url(), "app", "true").wait(); !strings.Contains(a.Out, "Building on w2\n") {
		t.Errorf("exit code %d\n%s%s", a.Code, a.Err, a.Out)
	}
	w.Must(os.WriteFile(release, nil, 0o644))
	if a := other.wait(); a.Code != 0 {
		t.Errorf("exit code %d\n%s%s", a.Code, a.Err, a.Out)
	}
}
