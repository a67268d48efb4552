//go:build linux

package gateway_test

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/ocluster/oclustertest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd"
)

// noiseBytes is how much incompressible text the build "noise" prints.
const noiseBytes = 2 << 20

// submitWithStalledLog returns a build that has succeeded, but whose worker has fallen silent with most of the log.
func (w *fixture) submitWithStalledLog(leaseMs int64) (*submittedJob, *oclustertest.Link) {
	link := oclustertest.StartLink(w.t, "")
	link.StallAfter(noiseBytes / 16)
	w.startWorker(w.cluster.NewPool("far", &pb.PoolConfig{LeaseTtlMs: leaseMs}), 1, func(c *workerd.Config) {
		c.Pool, c.HTTPProxy = "far", "http://"+link.Address
	})
	s := w.dialSubmitter().enqueue("far", obuilderJob("noise built"))
	w.cluster.Wait("the result", func() bool { return w.getJob(1).Outcome.GetOutput() == "built" })
	link.Silence()
	return s, link
}

func TestLogThatStallsForTheLeaseTimeFailsTheResult(t *testing.T) {
	testenv.Slow(t, "waits for a silent worker")
	t.Parallel()
	s, _ := startFixture(t, 1).submitWithStalledLog(10_000)
	if log, out := s.wholeLog(), s.output(); !strings.Contains(out, "log is incomplete") || !strings.Contains(out, "worker w1") {
		t.Errorf("result %q with %d bytes", out, len(log))
	}
}

func TestLogOutlastsSilenceWithinTheLeaseTime(t *testing.T) {
	testenv.Slow(t, "waits for a silent worker")
	t.Parallel()
	w := startFixture(t, 1)
	s, link := w.submitWithStalledLog(leaseMs)
	cl, mended := w.cluster.Client(w.card), make(chan struct{})
	go func() {
		defer link.Mend()
		for range 2 { // Each read lasts until the node gives up on the worker.
			_ = cl.Tail(t.Context(), &pb.ReadLogRequest{Job: 1, Follow: true}, func(*pb.LogData) error { return nil })
		}
		close(mended)
	}()
	if log, out := s.wholeLog(), s.output(); out != "built" || len(log) < noiseBytes || !strings.HasSuffix(log, "Job succeeded\n") {
		t.Errorf("result %q with %d bytes", out, len(log))
	}
	<-mended
}

func TestLogMayBeCutOnlyByItsLimit(t *testing.T) {
	t.Parallel()
	w := startFixture(t, 1)
	w.startWorker(w.cluster.NewPool("limit", &pb.PoolConfig{LogLimitBytes: noiseBytes / 2}), 1, func(c *workerd.Config) { c.Pool = "limit" })
	w.startWorker(w.cluster.NewPool("full", nil), 1, func(c *workerd.Config) { c.Pool, c.SpoolLimit = "full", noiseBytes/2 })
	c := w.dialSubmitter()
	if out := c.submit("limit", obuilderJob("quote built")).output(); out != "built" {
		t.Errorf("a build that prints weir's notice of a loss has the result %q", out)
	}
	for pool, want := range map[string]string{"limit": "built", "full": "the worker's log spool is full"} {
		for _, readsLog := range []bool{true, false} {
			s := c.submit(pool, obuilderJob("noise built"))
			if readsLog && len(s.wholeLog()) >= noiseBytes {
				t.Errorf("pool %s: the log was not cut", pool)
			}
			if out := s.output(); !strings.HasSuffix(out, want) {
				t.Errorf("pool %s: result %q, want %q", pool, out, want)
			}
		}
	}
}
