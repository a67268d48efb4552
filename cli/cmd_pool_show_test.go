package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/weirbuild/weir/cli/internal/jobs/jobview"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/seal"
)

// crowdedPool returns a pool whose names, numbers and lists are as long as possible.
func crowdedPool() *pb.PoolView {
	long := strings.Repeat("x", 63)
	v := &pb.PoolView{Pool: &pb.Pool{
		Name: long, Queued: 100_000, Running: 4096, Pause: &pb.Pause{SinceMs: 1, Reason: strings.Repeat("because ", 128)}, Effective: &pb.PoolConfig{},
	}}
	for n := range 20 {
		v.Queue = append(v.Queue, &pb.JobView{
			Job: 10_000_000 + uint64(n), Client: long, Urgent: n == 0, Slots: 4096, SubmittedMs: 1,
			Why: "no connected worker of the pool has label " + long + "=" + long, CacheHint: strings.Repeat("h", 256),
			FairStartMs: 1e12 + int64(n)*3_600_000, CostMs: 600_000,
		})
	}
	v.Workers = []*pb.WorkerView{
		{
			Worker:  &pb.Worker{Pool: long, Name: long, State: "disconnected", Pause: &pb.Pause{SinceMs: 1}, Running: 4096, Slots: 4096},
			Running: v.Queue, ReservedJobs: 10_000, WorkloadMs: 1e9,
		},
		{Worker: &pb.Worker{Pool: long, Name: "w2", State: "ready", Slots: 4}},
	}
	v.Shares = []*pb.ShareView{{
		Client:      long,
		Rate:        1e6 / 3,
		Waiting:     1e7,
		Running:     4096,
		AheadMs:     1e9,
		ShareSlots:  409.6,
		HeldSlots:   4096,
		RecentSlots: 4095.5,
	}}
	return v
}

func TestPoolWithoutWorkersDoesNotBlameItsJobs(t *testing.T) {
	for _, p := range []*pb.Pool{{Queued: 2, Unrunnable: 2}, {Queued: 2, Unrunnable: 2, WorkersKnown: 1}} {
		var out strings.Builder
		p.Effective = &pb.PoolConfig{}
		testenv.Must(t, (ui.Text{W: &out}).Print(nil, func(t *ui.Table) { showPool(t, p) }))
		isEmpty := p.WorkersKnown == 0
		if text := out.String(); strings.Contains(text, "has no workers") != isEmpty || strings.Contains(text, "no worker can run") == isEmpty {
			t.Errorf("with %d workers: %s", p.WorkersKnown, text)
		}
	}
}

func TestPoolShowFits80Columns(t *testing.T) {
	var out strings.Builder
	print := func(text func(*ui.Table)) string {
		out.Reset()
		testenv.Must(t, (ui.Text{W: &out, Now: time.UnixMilli(1e12)}).Print(nil, text))
		for line := range strings.Lines(out.String()) {
			if n := utf8.RuneCountInString(strings.TrimSuffix(line, "\n")); n > 80 {
				t.Errorf("a line of %d columns: %s", n, line)
			}
		}
		return out.String()
	}
	v := crowdedPool()
	v.Pool.Effective.Recipient = "age1x"
	text := print(func(t *ui.Table) { showPoolView(t, v, jobview.FormatID) })
	for _, part := range []string{"paused", "encrypted to key " + seal.KeyID("age1x"), "urgent; no connected",
		"and 99980 jobs more", "10000019", "and 4076 more", "disconnected, paused",
		"11d13h reserved", "hint", "SHARE  HOLDS  RECENTLY  AHEAD"} {
		if !strings.Contains(text, part) {
			t.Errorf("%q is not in\n%s", part, text)
		}
	}
	v.Workers[0].Worker.Labels = []*pb.Label{{Name: strings.Repeat("l", 63), Value: strings.Repeat("v", 64)}}
	v.Workers[0].Running[0].CacheHint = strings.Repeat("h", 256)
	v.Workers[0].Reserved = v.Queue
	if text := print(func(t *ui.Table) { showWorker(t, v.Workers[0], nil) }); !strings.Contains(text, "and 9980 jobs more") {
		t.Errorf("the worker is shown as\n%s", text)
	}
}

func TestPoolShowPrintsWholeReason(t *testing.T) {
	var out strings.Builder
	v := &pb.PoolView{
		Pool:  &pb.Pool{Queued: 1, Effective: &pb.PoolConfig{}},
		Queue: []*pb.JobView{{Job: 1, Why: "the job needs 8 slots on one worker, but the largest suitable worker has 4"}},
	}
	testenv.Must(t, (ui.Text{W: &out}).Print(nil, func(t *ui.Table) { showPoolView(t, v, jobview.FormatID) }))
	if got := strings.Join(strings.Fields(out.String()), " "); !strings.Contains(got, v.Queue[0].Why) {
		t.Errorf("shown as %s", fmt.Sprintf("%q", got))
	}
}

// For a job in back-off, weir pool show prints when the back-off ends, not the job's fair-share
// start time.
func TestPoolShowPrintsBackoff(t *testing.T) {
	var out strings.Builder
	v := &pb.PoolView{Pool: &pb.Pool{Queued: 1, Effective: &pb.PoolConfig{}}, Queue: []*pb.JobView{{
		Job: 1, Why: "attempt 2 of 3 may start in 4s; attempt 1 on worker w ended: worker lost", NotBeforeMs: 5000, FairStartMs: 1, CostMs: 600_000,
	}}}
	if err := (ui.Text{W: &out, Now: time.UnixMilli(1000)}).Print(nil, func(t *ui.Table) { showPoolView(t, v, jobview.FormatID) }); err != nil {
		t.Fatal(err)
	}
	got := strings.Join(strings.Fields(out.String()), " ")
	if !strings.Contains(got, v.Queue[0].Why) || strings.Contains(got, "turn") {
		t.Errorf("shown as %s", got)
	}
}

// weir pool show lists the limits that were set on the pool apart from the defaults, which jobs may
// exceed.
func TestPoolShowPrintsLimits(t *testing.T) {
	var out strings.Builder
	p := &pb.Pool{Config: &pb.PoolConfig{TimeLimitMs: 7_200_000}, Effective: &pb.PoolConfig{TimeLimitMs: 7_200_000, LogLimitBytes: 256 << 20}}
	testenv.Must(t, (ui.Text{W: &out}).Print(nil, func(t *ui.Table) { showPool(t, p) }))
	got := strings.Join(strings.Fields(out.String()), " ")
	for _, want := range []string{"settings time-limit=2h defaults ", " max-running=none ", " log-limit=256MiB"} {
		if !strings.Contains(got, want) {
			t.Errorf("%q is not in %s", want, got)
		}
	}
}
