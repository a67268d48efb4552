//go:build !riscv64

package storage

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestCycleOfBoltPagesIsRefused(t *testing.T) {
	t.Parallel()
	n := startNode(t, testConfig(t.TempDir(), Bolt))
	n.appendEntries(slices.Repeat([]int{1000}, 200)...)
	crashed := n.copyAsCrashed()
	file := filepath.Join(crashed.DataDir, boltLogFile)
	content, err := os.ReadFile(file)
	must(t, err)
	for page := range slices.Chunk(content, os.Getpagesize()) {
		if binary.NativeEndian.Uint16(page[8:]) == branchPageFlag {
			copy(page[pageHeaderSize+8:], page[:8]) // make the page its own first child
		}
	}
	must(t, os.WriteFile(file, content, 0o600))
	checkRefusedAsDamaged(t, crashed)
}
