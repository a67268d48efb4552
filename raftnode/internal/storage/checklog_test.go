package storage

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
)

func TestSnapshotWithDamagedIndexIsRefused(t *testing.T) {
	t.Parallel()
	n := startNode(t, testConfig(t.TempDir(), DefaultLogStore))
	n.appendEntries(10, 10, 10, 10)
	defer n.holdFloor()()
	_, transport := raft.NewInmemTransport("")
	snapshot, err := n.store.Snapshots.Create(raft.SnapshotVersionMax, 2, 1, raft.Configuration{}, 1, transport)
	must(t, err)
	must(t, snapshot.Close())
	for sound, flipped := range map[string]string{`"Index":2`: `"Index":3`, `"Term":1`: `"Term":3`} {
		crashed := n.copyAsCrashed()
		file := filepath.Join(crashed.DataDir, snapshotDir, snapshot.ID(), "meta.json")
		meta, err := os.ReadFile(file)
		must(t, err)
		must(t, os.WriteFile(file, bytes.Replace(meta, []byte(sound), []byte(flipped), 1), 0o600))
		checkRefusedAsDamaged(t, crashed)
	}
}
