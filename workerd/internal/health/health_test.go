package health

import (
	"context"
	"errors"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
)

// The program runs on this machine, without any other file.
func TestProgram(t *testing.T) {
	text, ok := Program()
	if !ok {
		t.Skip("no program is known for this architecture")
	}
	file := filepath.Join(t.TempDir(), "true")
	if err := os.WriteFile(file, text, 0o755); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command(file).CombinedOutput(); err != nil || len(out) > 0 {
		t.Errorf("%v, it says %q", err, out)
	}
}

// A failure is reported until it is fixed, and is rechecked sooner. Why never waits for a build.
func TestFailureIsReportedUntilFixed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var broken atomic.Bool
		var builds, changes atomic.Int32
		gate := make(chan struct{})
		reg := prometheus.NewRegistry()
		h := New(Config{Interval: time.Hour, Log: hclog.NewNullLogger(), Registerer: reg, Changed: func() { changes.Add(1) }, Kinds: []Kind{
			{"fine", func(context.Context) error { return nil }},
			{"other", func(ctx context.Context) error {
				builds.Add(1)
				<-gate
				if broken.Load() {
					<-time.After(time.Second / 2)
					return errors.New("the daemon is away")
				}
				return nil
			}}}})
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan struct{})
		go func() { defer close(ended); h.Run(ctx) }()
		synctest.Wait()
		if h.Why() != "the first health check is still running" {
			t.Errorf("while the first check runs: %q", h.Why())
		}
		close(gate)
		synctest.Wait()
		if h.Why() != "" || changes.Load() != 1 {
			t.Errorf("after the first check: %q, %d changes", h.Why(), changes.Load())
		}
		broken.Store(true)
		<-time.After(time.Hour + time.Second)
		if want := "the health check for other jobs fails: the daemon is away"; h.Why() != want || changes.Load() != 2 {
			t.Errorf("when it fails: %q, want %q, %d changes", h.Why(), want, changes.Load())
		}
		if got := gauges(t, reg); !maps.Equal(got, map[string]float64{"fine": 1, "other": 0, "fine took": 0, "other took": 0.5}) {
			t.Errorf("the metric: %v", got)
		}
		broken.Store(false)
		<-time.After(retryInterval)
		synctest.Wait()
		if h.Why() != "" || changes.Load() != 3 || builds.Load() != 3 {
			t.Errorf("when it is mended: %q, %d changes, %d builds", h.Why(), changes.Load(), builds.Load())
		}
		cancel()
		<-ended
	})
}

// gauges are the values of the metrics, by kind.
func gauges(t *testing.T, reg *prometheus.Registry) map[string]float64 {
	t.Helper()
	families, err := reg.Gather()
	if err != nil || len(families) != 2 || families[0].GetName() != "weir_worker_health_check_passed" ||
		families[1].GetName() != "weir_worker_health_check_seconds" {
		t.Fatalf("the metrics: %v, %v", families, err)
	}
	got := map[string]float64{}
	for _, m := range families[0].Metric {
		got[m.Label[0].GetValue()] = m.Gauge.GetValue()
	}
	for _, m := range families[1].Metric {
		got[m.Label[0].GetValue()+" took"] = m.Gauge.GetValue()
	}
	return got
}

// A hanging build is a failure; stopping the worker is not.
func TestHangingBuildFailsCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := New(Config{Interval: time.Hour, Log: hclog.NewNullLogger(), Kinds: []Kind{{"stuck", func(ctx context.Context) error {
			<-ctx.Done()
			return context.Cause(ctx)
		}}}})
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan struct{})
		go func() { defer close(ended); h.Run(ctx) }()
		<-time.After(buildTimeout)
		synctest.Wait()
		want := "the health check for stuck jobs fails: the test build took longer than 2m0s"
		if h.Why() != want {
			t.Errorf("it says %q", h.Why())
		}
		<-time.After(retryInterval)
		cancel()
		<-ended
		if h.Why() != want {
			t.Errorf("after its end it says %q", h.Why())
		}
	})
}

func TestNoChecks(t *testing.T) {
	h := New(Config{Kinds: []Kind{{"broken", func(context.Context) error { return errors.New("x") }}}})
	h.Run(t.Context())
	if h.Why() != "" {
		t.Errorf("it says %q", h.Why())
	}
}
