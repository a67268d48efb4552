package snapshotagent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// cluster is a fake Cluster. The tests with real processes are in cli/e2e/processtest.
type cluster struct {
	saves int
	notes []*pb.Backup
	err   error

	mu     sync.Mutex
	health []bool // whether the agent was failing, for each report
}

func (c *cluster) ReportHealth(_ context.Context, isFailing bool) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.health = append(c.health, isFailing)
	return nil
}

// takeHealthReports returns the reports since its last call.
func (c *cluster) takeHealthReports() (reports []bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	reports, c.health = c.health, nil
	return reports
}

func (c *cluster) ID(context.Context) (string, error) { return "0123456789abcdef", nil }

func (c *cluster) Save(_ context.Context, w io.Writer) (*pb.SnapshotFile, error) {
	c.saves++
	_, err := fmt.Fprintf(w, "snapshot %d", c.saves)
	return &pb.SnapshotFile{SavedMs: int64(c.saves), Index: uint64(c.saves)}, cmp.Or(c.err, err)
}

func (c *cluster) RecordBackup(_ context.Context, b *pb.Backup) error {
	c.notes = append(c.notes, b)
	return nil
}

func agent(store Store, c Cluster) *Agent {
	return &Agent{Interval: time.Hour, Keep: 3, Store: store, Cluster: c, Log: hclog.NewNullLogger(), Metrics: NewMetrics(prometheus.NewRegistry()),
		ReadNodeSpace: func(string) (int64, bool) { return 0, false }}
}

// testStore checks what an agent relies on, for either kind of store.
func testStore(t *testing.T, store Store) {
	ctx := t.Context()
	put := func(name, text string) error { return store.Put(ctx, name, strings.NewReader(text), int64(len(text))) }
	testenv.Must(t, errors.Join(put("other.txt", "mine"), put("weir-01234567-yesterday.snap", "mine")))
	if err := put("other.txt", "again"); !errors.Is(err, ErrExists) {
		t.Errorf("a name was taken twice: %v", err)
	}
	c := &cluster{}
	first, second := agent(store, c), agent(store, c)
	slot := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
	for i := range 5 {
		at := slot.Add(time.Duration(i) * time.Hour)
		for _, a := range []*Agent{first, second} {
			testenv.Must(t, a.ensureSnapshot(ctx, at))
		}
	}
	if c.saves != 5 || !first.active || second.active {
		t.Errorf("%d snapshots were saved for 5 intervals; the agents work: %v, %v", c.saves, first.active, second.active)
	}
	// The first agent has stopped, so the second must take over.
	if err := second.ensureSnapshot(ctx, slot.Add(5*time.Hour)); err != nil || !second.active {
		t.Errorf("the second agent did not step in: %v", err)
	}
	want := []string{"other.txt", "weir-01234567-20260301T030000Z.snap", "weir-01234567-20260301T040000Z.snap",
		"weir-01234567-20260301T050000Z.snap", "weir-01234567-yesterday.snap"}
	if got, err := store.List(ctx); err != nil || !slices.Equal(slices.Sorted(slices.Values(got)), want) {
		t.Errorf("the store has %v, %v; want %v", got, err, want)
	}
	if n := len(c.notes); n != 6 || c.notes[5].To != store.Location(want[3]) || c.notes[5].Bytes != int64(len("snapshot 6")) {
		t.Errorf("the cluster was told %v", c.notes)
	}
}

func TestDirectory(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "new")
	store, err := OpenDir(dir)
	testenv.Must(t, err)
	testStore(t, store)
	text, err := os.ReadFile(filepath.Join(dir, "weir-01234567-20260301T050000Z.snap"))
	if err != nil || string(text) != "snapshot 6" {
		t.Errorf("the file has %q, %v", text, err)
	}
}

func TestFailedSaveLeavesNothing(t *testing.T) {
	store, err := OpenDir(t.TempDir())
	testenv.Must(t, err)
	a := agent(store, &cluster{err: errors.New("no leader")})
	if err := a.ensureSnapshot(t.Context(), time.Now()); err == nil || !strings.Contains(err.Error(), "no leader") {
		t.Errorf("%v", err)
	}
	if files, err := os.ReadDir(string(store)); err != nil || len(files) != 0 {
		t.Errorf("there are %v, %v", files, err)
	}
}

func TestAgentWithoutTheRightStops(t *testing.T) {
	store, err := OpenDir(t.TempDir())
	testenv.Must(t, err)
	a := agent(store, &cluster{err: status.Error(codes.PermissionDenied, "it needs an admin capability")})
	if err := a.Run(t.Context()); err == nil || !strings.Contains(err.Error(), "admin") {
		t.Errorf("%v", err)
	}
}

func TestAgentStoresAFurtherSnapshotWhenAsked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, err := OpenDir(t.TempDir())
		testenv.Must(t, err)
		a, requests := agent(store, &cluster{}), make(chan os.Signal)
		a.Requests = requests
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { ended <- a.Run(ctx) }()
		requests <- syscall.SIGHUP // within the same second as the first snapshot
		synctest.Wait()
		cancel()
		testenv.Must(t, <-ended)
		names, err := store.List(t.Context())
		testenv.Must(t, err)
		newest, err := os.ReadFile(store.Location(slices.Max(names)))
		if len(names) != 2 || string(newest) != "snapshot 2" {
			t.Errorf("of %v, the newest has %q, %v", names, newest, err)
		}
	})
}

func TestAgentReportsItsFailureUntilItWorks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, release := &cluster{}, make(chan struct{})
		hanging := faultyStore{Store: Dir(t.TempDir()), beforeList: func(ctx context.Context) error { <-release; return ctx.Err() }}
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { ended <- agent(hanging, c).Run(ctx) }()
		time.Sleep(stallTimeout + 2*healthInterval + time.Second)
		if got := c.takeHealthReports(); !slices.Equal(got, []bool{true, true, true}) {
			t.Errorf("while its store hangs, the agent reports %v", got)
		}
		close(release)
		time.Sleep(10 * time.Minute)
		if got := c.takeHealthReports(); len(got) == 0 || slices.Index(got, false) != len(got)-1 {
			t.Errorf("once its store works, the agent reports %v", got)
		}
		cancel()
		testenv.Must(t, <-ended)
	})
}
