//go:build linux

package journal

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/workerd/internal/diskspace/disktest"
)

// Results of running attempts are stored on a full disk, even when the file is due for compaction, and
// after a restart.
func TestResultsAreStoredOnFullDisk(t *testing.T) {
	disktest.Disk(t, 8<<20, func(t *testing.T, dir string) {
		j := open(t, dir)
		long := strings.Repeat("x", 4000)
		lease := uint64(0)
		add := func(settle bool) {
			t.Helper()
			lease++
			begin(t, j, lease)
			finish(t, j, lease, long)
			if settle {
				j.Settle(lease)
			}
		}
		for j.size < minCompactSize-2*int64(len(long)) {
			add(true)
		}
		before := lease
		filler := disktest.Fill(t, dir)
		for range 50 {
			add(false)
		}
		if err := j.Err(); err != nil {
			t.Fatal(err)
		}
		if j.size < minCompactSize {
			t.Fatalf("the file was written anew on a full disk, or is too small for this test: %d bytes", j.size)
		}
		if err := j.Close(); err != nil {
			t.Fatal(err)
		}
		j = open(t, dir)
		if got := len(j.Results()); got != 50 {
			t.Errorf("%d results after a restart, want 50", got)
		}
		for n := before + 1; n <= lease; n++ {
			j.Settle(n)
		}
		if err := os.Remove(filler); err != nil {
			t.Fatal(err)
		}
		for j.size > minCompactSize/2 {
			// The file is compacted when it reaches four times the size that it had when it was
			// opened.
			add(true)
			if j.size > 8*minCompactSize {
				t.Fatal("with room again the file is not written anew")
			}
		}
		info, err := os.Stat(filepath.Join(dir, fileName))
		if err != nil || info.Size() != j.size {
			t.Errorf("the file: %v, %v; the journal thinks that it has %d bytes", info.Size(), err, j.size)
		}
	})
}
