//go:build linux

package workerd

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/internal/testenv/metricstest"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/container/engine"
	"github.com/weirbuild/weir/workerd/internal/container/store/copystore"
	"github.com/weirbuild/weir/workerd/internal/git"
	"github.com/weirbuild/weir/workerd/internal/kind/docker"
	"github.com/weirbuild/weir/workerd/logship"
	"github.com/weirbuild/weir/workerd/supervise"
)

// docs/reference/worker-metrics.md lists every metric that a worker has.
func TestTheMetricsAreDocumented(t *testing.T) {
	testenv.Slow(t, "makes namespaces or mounts")
	b := newFixture(t)
	runner, err := supervise.New(t.Context())
	testenv.Must(t, err)
	t.Cleanup(runner.Close)
	var registry *prometheus.Registry
	build := func(e Env) (map[string]executor.Executor, error) {
		registry = e.Registerer.(*prometheus.Registry)
		_, err := git.New(t.Context(), git.Config{Dir: filepath.Join(e.StateDir, "git"), Runner: runner, Metrics: e.Registerer})
		if err != nil {
			return nil, err
		}
		store, err := copystore.Open(filepath.Join(e.StateDir, "trees"))
		if err != nil {
			return nil, err
		}
		t.Cleanup(func() { _ = store.Close() })
		docker.NewMetrics(e.Registerer)
		_, err = engine.Open(engine.Config{Dir: filepath.Join(e.StateDir, "obuilder"), Store: store, Metrics: e.Registerer})
		return nil, err
	}
	w, err := Open(b.config(), build, hclog.NewNullLogger())
	testenv.Must(t, err)
	defer w.close()
	_ = logship.Run(canceled(t), logship.Config{Spool: w.spool, Logger: hclog.NewNullLogger(), Registerer: registry})
	metricstest.CheckMetrics(t, registry, "../docs/reference/worker-metrics.md")
	metricstest.CheckCounters(t, registry, "../examples/monitoring")
	families, err := registry.Gather()
	testenv.Must(t, err)
	for _, f := range families {
		if f.GetName() == "weir_worker_disk_free_bytes" && (len(f.Metric) == 0 || f.Metric[0].Gauge.GetValue() <= 0) {
			t.Errorf("the free space is %v", f)
		}
	}
}

// An unavailable git server has its own outcome in the metrics. It is not the worker's fault, and
// must not trigger an alert on worker errors.
func TestAServiceThatIsAwayIsCountedApart(t *testing.T) {
	b := newFixture(t)
	b.start()
	for lease, what := range []string{"", "away", "break"} {
		if what == "" {
			continue
		}
		b.grant(uint64(lease), what)
		if o := b.result(uint64(lease)); o.GetKind() != pb.OutcomeKind_OUTCOME_WORKER_ERROR {
			t.Errorf("%s: %v", what, o)
		}
	}
	families, err := b.worker.reg.Gather()
	testenv.Must(t, err)
	got := map[string]float64{}
	for _, f := range families {
		for _, m := range f.Metric {
			if f.GetName() == "weir_worker_attempts_total" {
				got[m.Label[0].GetValue()] = m.Counter.GetValue()
			}
		}
	}
	if got["failed"] != 0 || got["service_unavailable"] != 1 || got["worker_error"] != 1 {
		t.Errorf("attempts by outcome: %v", got)
	}
}

// If two workers on one machine use the default metrics address, both run. But a worker does not
// start if an address that the operator chose is taken.
func TestASecondWorkerGoesWithoutTheDefaultMetrics(t *testing.T) {
	taken, err := net.Listen("tcp", DefaultMetricsListen)
	if err == nil {
		defer taken.Close()
	} else if !errors.Is(err, syscall.EADDRINUSE) {
		t.Fatal(err)
	}
	b := newFixture(t)
	b.start(func(c *Config) { c.MetricsListen = DefaultMetricsListen })
	b.grant(1, "ok")
	b.result(1)

	chosen, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	defer chosen.Close()
	cfg := b.config()
	cfg.StateDir, cfg.MetricsListen = filepath.Join(t.TempDir(), "state"), chosen.Addr().String()
	if _, err := Open(cfg, scripted(b.script), hclog.NewNullLogger()); err == nil || !strings.Contains(err.Error(), "--metrics-listen") {
		t.Errorf("a chosen address that is taken: %v", err)
	}
}

func canceled(t *testing.T) context.Context {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	return ctx
}
