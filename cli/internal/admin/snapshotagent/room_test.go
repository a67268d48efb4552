package snapshotagent

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
)

var firstSlot = time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)

func slotAt(hour int) time.Time { return firstSlot.Add(time.Duration(hour) * time.Hour) }

func nameAt(hour int) string { return seriesOf("01234567").fileName(slotAt(hour)) }

// makeSnapshots returns a directory with one sparse snapshot file for each of the given hours.
func makeSnapshots(t *testing.T, hours int, size int64) Dir {
	dir := Dir(t.TempDir())
	for hour := range hours {
		testenv.Must(t, os.WriteFile(dir.Location(nameAt(hour)), nil, 0o600))
		testenv.Must(t, os.Truncate(dir.Location(nameAt(hour)), size))
	}
	return dir
}

func checkFiles(t *testing.T, store Store, want ...string) {
	t.Helper()
	if got, err := store.List(t.Context()); err != nil || !slices.Equal(got, want) {
		t.Errorf("the store has %v, %v; want %v", got, err, want)
	}
}

func TestAgentLeavesRoomOnANodesDisk(t *testing.T) {
	const size = 100 << 20
	for name, c := range map[string]struct {
		size, room int64 // room is the free space if there were no snapshots
		wantHours  []int
	}{
		"plenty":                     {size, 100 * size, []int{0, 1, 2, 3, 4}},
		"room for three":             {size, 6 * size, []int{2, 3, 4}},
		"full":                       {size, 4 * size, []int{3}},
		"nearly full of other files": {1000, nodeReserve / 2, []int{0, 1, 2, 3}},
	} {
		t.Run(name, func(t *testing.T) {
			dir, cluster := makeSnapshots(t, 4, c.size), &cluster{}
			a := agent(dir, cluster)
			a.Keep = 24
			a.ReadNodeSpace = func(asked string) (int64, bool) {
				names, _ := dir.List(t.Context())
				_, used := dir.statFiles(names)
				return c.room - used, asked == string(dir)
			}
			err := a.ensureSnapshot(t.Context(), slotAt(4))
			var want []string
			for _, hour := range c.wantHours {
				want = append(want, nameAt(hour))
			}
			checkFiles(t, dir, want...)
			if slices.Contains(c.wantHours, 4) {
				testenv.Must(t, err)
				return
			}
			if err == nil || !strings.Contains(err.Error(), "which the node needs") || cluster.saves+len(cluster.notes) > 0 {
				t.Errorf("%v; %d saves, and the cluster was told %v", err, cluster.saves, cluster.notes)
			}
			c.room = 100 * size
			testenv.Must(t, a.ensureSnapshot(t.Context(), slotAt(4)))
		})
	}
}

// silentCluster has no leader.
type silentCluster struct{ Cluster }

func (silentCluster) ID(context.Context) (string, error) { return "", errors.New("no leader") }

func TestAgentMakesRoomForAClusterThatIsDown(t *testing.T) {
	dir, others := makeSnapshots(t, 4, 1000), []string{"weir-76543210-20260101T000000Z.snap", "weir-76543210-20260102T000000Z.snap"}
	for _, name := range others {
		testenv.Must(t, os.WriteFile(dir.Location(name), nil, 0o600))
	}
	a := agent(dir, silentCluster{})
	a.ReadNodeSpace = func(string) (int64, bool) { return 0, true }
	if err := a.ensureSnapshot(t.Context(), slotAt(3)); err == nil || !strings.Contains(err.Error(), "no leader; the disk of") {
		t.Errorf("%v", err)
	}
	checkFiles(t, dir, nameAt(3), others[0], others[1])
}

func TestTemporaryFileLeavesRoomOnANodesDisk(t *testing.T) {
	a := agent(Dir(t.TempDir()), &cluster{})
	a.ReadNodeSpace = func(dir string) (int64, bool) { return nodeReserve, dir == os.TempDir() }
	if err := a.ensureSnapshot(t.Context(), firstSlot); err == nil || !strings.Contains(err.Error(), "which the node needs") {
		t.Errorf("%v", err)
	}
	checkFiles(t, a.Store)
}

// smallStore is a Store that is full once it holds room files.
type smallStore struct {
	Store
	room int
}

func (s smallStore) Put(ctx context.Context, name string, file io.ReadSeeker, size int64) error {
	if names, _ := s.List(ctx); len(names) >= s.room {
		return &os.PathError{Op: "write", Path: name, Err: syscall.ENOSPC}
	}
	return s.Store.Put(ctx, name, file, size)
}

func TestAgentRecoversOnAFullDisk(t *testing.T) {
	a := agent(smallStore{makeSnapshots(t, 4, 1), 3}, &cluster{})
	if err := a.ensureSnapshot(t.Context(), slotAt(4)); err == nil {
		t.Error("a full disk has taken a snapshot")
	}
	testenv.Must(t, a.ensureSnapshot(t.Context(), slotAt(4)))
	checkFiles(t, a.Store, nameAt(2), nameAt(3), nameAt(4))

	a = agent(smallStore{makeSnapshots(t, 1, 1), 1}, &cluster{})
	a.Keep = 1
	if err := a.ensureSnapshot(t.Context(), slotAt(1)); err == nil {
		t.Error("a full disk has taken a snapshot")
	}
	checkFiles(t, a.Store, nameAt(0))
}

func TestAgentRemovesWhatACrashHasLeft(t *testing.T) {
	dir := Dir(t.TempDir())
	kept := []string{"." + nameAt(0) + ".swp", "." + nameAt(1) + ".456", ".weir-76543210-20260301T000000Z.snap.789"}
	for _, name := range append(kept, "."+nameAt(0)+".123") {
		testenv.Must(t, os.WriteFile(filepath.Join(string(dir), name), nil, 0o600))
	}
	testenv.Must(t, agent(dir, &cluster{}).ensureSnapshot(t.Context(), slotAt(1)))
	checkFiles(t, dir, append(kept, nameAt(1))...)
}

// lockedStore removes nothing, like a bucket whose credentials may not delete.
type lockedStore struct{ Store }

func (lockedStore) Remove(context.Context, string) error { return os.ErrPermission }

func TestFailedRemovalIsNoFailedBackup(t *testing.T) {
	c := &cluster{}
	a := agent(lockedStore{makeSnapshots(t, 3, 1)}, c)
	if err := a.ensureSnapshot(t.Context(), slotAt(3)); err != nil || len(c.notes) != 1 {
		t.Errorf("%v; the cluster was told %v", err, c.notes)
	}
}
