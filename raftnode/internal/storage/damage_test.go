package storage

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/weirbuild/weir/internal/testenv"
)

// runningNode is the store of a node that appends entries. A copy of its directory is what a crash would leave.
type runningNode struct {
	t     *testing.T
	store *Store
	last  uint64
}

type follower struct{}

func (follower) IsLeading() bool           { return false }
func (follower) ProbeOtherDisks()          {}
func (follower) HasOtherWorkingDisk() bool { return false }
func (follower) StepDown()                 {}

func testConfig(dir, kind string) Config {
	return Config{DataDir: dir, LogStore: kind, Deadline: time.Minute, Logger: hclog.NewNullLogger(), Leadership: follower{}, WALSegment: 64 << 10}
}

func startNode(t *testing.T, config Config) *runningNode {
	store, err := Open(config)
	must(t, err)
	t.Cleanup(func() { must(t, store.Close()) })
	must(t, store.SetClusterID("11111111-2222-3333-4444-555555555555"))
	must(t, store.Stable().SetUint64(termKey, 1))
	return &runningNode{t: t, store: store}
}

// appendEntries stores entries of these sizes in one write.
func (n *runningNode) appendEntries(sizes ...int) {
	var logs []*raft.Log
	for _, size := range sizes {
		n.last++
		// The data imitates WAL frame headers: empty entries and commit frames.
		data := bytes.Repeat([]byte{1, 0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 0, 0, 0, 0, 9}, size)[:size]
		logs = append(logs, &raft.Log{Index: n.last, Term: 1, Data: data})
	}
	must(n.t, n.store.Log().StoreLogs(logs))
}

// holdFloor keeps the floor, the stored index that the log is known to have reached, from rising
// until release is called.
func (n *runningNode) holdFloor() (release func()) {
	n.store.log.floor.writing.Lock()
	return n.store.log.floor.writing.Unlock
}

func (n *runningNode) storedFloor() uint64 {
	floor, err := readFloor(n.store.stable.store, stableFile)
	must(n.t, err)
	return floor
}

func (n *runningNode) copyAsCrashed() Config {
	config := n.store.config
	config.DataDir = filepath.Join(n.t.TempDir(), "data")
	must(n.t, os.CopyFS(config.DataDir, os.DirFS(n.store.config.DataDir)))
	return config
}

// lastEntryAtStart opens and closes a store.
func lastEntryAtStart(t *testing.T, config Config) (uint64, error) {
	store, err := Open(config)
	if err != nil {
		return 0, err
	}
	last, err := store.Log().LastIndex()
	must(t, err)
	must(t, store.Close())
	return last, nil
}

func checkRefusedAsDamaged(t *testing.T, config Config) {
	t.Helper()
	for range 2 { // systemd starts the node again
		last, err := lastEntryAtStart(t, config)
		if err == nil || !strings.Contains(err.Error(), "it is damaged: "+ResetHint) {
			t.Fatalf("the log ends at entry %d, and the error is: %v", last, err)
		}
	}
}

func readSegment(t *testing.T, dir string) (file string, content []byte) {
	files, err := filepath.Glob(filepath.Join(dir, walLogDir, "*.wal"))
	must(t, err)
	content, err = os.ReadFile(slices.Max(files))
	must(t, err)
	return slices.Max(files), content
}

// usedSize returns the size of a WAL segment without its trailing zeros.
func usedSize(content []byte) int {
	return (len(bytes.TrimRight(content, "\x00")) + frameHeader - 1) / frameHeader * frameHeader
}

// After any single bit flip before the last write, the node either has all entries or refuses to
// start. The stored minimum index (the floor) is held back, so that it cannot reveal the damage.
func TestFlippedBitInWALLosesNoEntry(t *testing.T) {
	t.Parallel()
	n := startNode(t, testConfig(t.TempDir(), WAL))
	n.appendEntries(5)
	defer n.holdFloor()()
	n.appendEntries(3, 17)
	n.appendEntries(9)
	_, content := readSegment(t, n.store.config.DataDir)
	beforeLastWrite := usedSize(content)
	n.appendEntries(1, 2)
	stride := 5
	if testenv.IsShrunk(t) {
		stride = 61
	}
	refused := 0
	for bit := 0; bit < 8*beforeLastWrite; bit += stride {
		crashed := n.copyAsCrashed()
		file, content := readSegment(t, crashed.DataDir)
		content[bit/8] ^= 1 << (bit % 8)
		must(t, os.WriteFile(file, content, 0o600))
		last, err := lastEntryAtStart(t, crashed)
		if err != nil {
			checkRefusedAsDamaged(t, crashed)
			refused++
		} else if last != n.last {
			t.Fatalf("with bit %d of byte %d flipped, the node starts with %d of %d entries", bit%8, bit/8, last, n.last)
		}
		must(t, os.RemoveAll(crashed.DataDir))
	}
	if refused == 0 {
		t.Error("no flipped bit was noticed")
	}
}

// A power cut may leave any subset of the last write's sectors on disk, even on top of an earlier
// torn write. That must not count as damage.
func TestTornWritesInWALAreNoDamage(t *testing.T) {
	t.Parallel()
	const sector = 512
	for _, seed := range []uint64{1, 2, 3, 41, 65, 92, 124, 142} {
		// with seeds from 41 on, the remains of one torn write run into the next
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			n := startNode(t, testConfig(t.TempDir(), WAL))
			n.appendEntries(100)
			for range 6 {
				acknowledged := n.last
				release := n.holdFloor()
				_, before := readSegment(t, n.store.config.DataDir)
				sizes := make([]int, 1+random.IntN(4))
				for i := range sizes {
					sizes[i] = []int{1, 200, 1500}[random.IntN(3)]
				}
				n.appendEntries(sizes...)
				crashed := n.copyAsCrashed()
				release()
				file, content := readSegment(t, crashed.DataDir)
				for at := 0; at < len(content); at += sector {
					if random.IntN(3) == 0 {
						copy(content[at:at+sector], before[at:])
					}
				}
				must(t, os.WriteFile(file, content, 0o600))

				written := n.last
				n = startNode(t, crashed)
				last, err := n.store.Log().LastIndex()
				if err != nil || (last != acknowledged && last != written) {
					t.Fatalf("the log ends at entry %d, want %d or %d: %v", last, acknowledged, written, err)
				}
				n.last = last
			}
		})
	}
}

func forEachStore(t *testing.T, test func(t *testing.T, n *runningNode)) {
	for _, kind := range slices.Compact([]string{DefaultLogStore, WAL}) {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			test(t, startNode(t, testConfig(t.TempDir(), kind)))
		})
	}
}

// A log that has lost its last writes without a trace is detected, even if the node never shut down
// cleanly.
func TestFloorFollowsGrowingLog(t *testing.T) {
	t.Parallel()
	forEachStore(t, func(t *testing.T, n *runningNode) {
		n.appendEntries(10)
		release := n.holdFloor()
		n.appendEntries(10) // an append does not wait for the floor to be stored
		earlier := n.copyAsCrashed()
		n.appendEntries(10)
		release()
		testenv.WaitUntil(t, "the floor to rise", func() bool { return n.storedFloor() == n.last })

		stable, err := os.ReadFile(filepath.Join(n.copyAsCrashed().DataDir, stableFile))
		must(t, err)
		must(t, os.WriteFile(filepath.Join(earlier.DataDir, stableFile), stable, 0o600))
		checkRefusedAsDamaged(t, earlier)
	})
}

// A new leader may replace the last entries just before the floor rises.
func TestFloorStaysBelowRemovedEntries(t *testing.T) {
	t.Parallel()
	forEachStore(t, func(t *testing.T, n *runningNode) {
		n.appendEntries(10, 10)
		n.appendEntries(10, 10)
		must(t, n.store.Log().DeleteRange(2, 4))
		n.store.log.floor.raiseToLastAppend()
		if last, err := lastEntryAtStart(t, n.copyAsCrashed()); last != 1 {
			t.Errorf("the log ends at entry %d: %v", last, err)
		}
	})
}

// A node may write a snapshot of its own just after the leader's has emptied its log.
func TestFloorSurvivesCompactionOfEmptyLog(t *testing.T) {
	t.Parallel()
	forEachStore(t, func(t *testing.T, n *runningNode) {
		must(t, n.store.Log().DeleteRange(0, 100))
		raw, err := n.store.stable.store.GetUint64(floorKey)
		if raw != 0 {
			t.Errorf("the floor is %d: %v", raw, err)
		}
		n.appendEntries(10, 10)
		must(t, n.store.stable.SetUint64(floorKey, math.MaxUint64)) // earlier releases stored this value
		if last, err := lastEntryAtStart(t, n.copyAsCrashed()); last != n.last {
			t.Errorf("the log ends at entry %d: %v", last, err)
		}
	})
}

// An emptied log is refused even if a snapshot covers the floor, because the lost entries may have
// been newer than the floor.
func TestEmptiedLogIsRefusedDespiteSnapshot(t *testing.T) {
	t.Parallel()
	forEachStore(t, func(t *testing.T, n *runningNode) {
		n.appendEntries(10)
		defer n.holdFloor()()
		_, transport := raft.NewInmemTransport("")
		snapshot, err := n.store.Snapshots.Create(raft.SnapshotVersionMax, n.last, 1, raft.Configuration{}, 1, transport)
		must(t, err)
		must(t, snapshot.Close())
		n.appendEntries(10)

		for _, damage := range []func(string) error{os.Remove, func(file string) error { return os.Truncate(file, 0) }} {
			crashed := n.copyAsCrashed()
			must(t, damage(mainLogFile(crashed.DataDir, crashed.LogStore)))
			checkRefusedAsDamaged(t, crashed)
		}
	})
}

func TestMemberWithoutRaftDataGetsNewID(t *testing.T) {
	forEachStore(t, func(t *testing.T, n *runningNode) {
		n.appendEntries(1, 2, 3)
		must(t, n.store.SaveAddresses([]string{"n2:7000"}))
		crashed := n.copyAsCrashed()
		for _, name := range []string{boltLogFile, walLogDir, stableFile} {
			must(t, os.RemoveAll(filepath.Join(crashed.DataDir, name)))
		}
		emptied := startNode(t, crashed)
		if emptied.store.NodeID == n.store.NodeID {
			t.Error("the node has kept its id, and so its vote")
		}
		if again := startNode(t, emptied.copyAsCrashed()); again.store.NodeID != emptied.store.NodeID {
			t.Error("the node has changed its id after it had stored a term")
		}
	})
}
