//go:build linux

package chaostest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

const (
	oldResults = 20_000
	// agedDiskFree is a little more than a worker needs to start jobs.
	agedDiskFree = 300 << 20
)

// ageWorker restarts agedWorker with a disk that is nearly full of results from three days ago, in chains of five.
func (s *soak) ageWorker() {
	s.WaitForWorker("p", agedWorker)
	s.Must(s.workers[agedWorker].Stop())
	store := filepath.Join(s.disks[agedWorker].dir, "state", "obuilder")
	const otherBlocks = 4 // two directories, the base's name, and the result's record
	base := ""
	for i := range oldResults {
		var fs unix.Statfs_t
		s.Must(unix.Statfs(store, &fs))
		share := (int64(fs.Bavail)*int64(fs.Bsize) - agedDiskFree) / int64(oldResults-i)
		if i%5 == 0 {
			base = ""
		}
		id := fmt.Sprintf("%064x", i)
		tree, record := filepath.Join(store, "store", "trees", id), filepath.Join(store, "results", id+".json")
		s.Must(errors.Join(
			os.MkdirAll(tree+"/fs", 0o755),
			os.WriteFile(tree+"/fs/objects", make([]byte, max(0, share-otherBlocks*int64(fs.Bsize))), 0o644),
			os.WriteFile(tree+"/base", []byte(base), 0o600),
			os.WriteFile(filepath.Join(store, "results", "logs", id), nil, 0o600),
			os.WriteFile(record, fmt.Appendf(nil, `{"base": %q}`, base), 0o600),
			os.Chtimes(record, time.Time{}, time.Now().Add(-72*time.Hour))))
		base = id
	}
	s.startWorker(agedWorker)
	s.WaitForWorker("p", agedWorker)
	if trees, err := os.ReadDir(filepath.Join(store, "store", "trees")); len(trees) < oldResults {
		s.t.Fatalf("%s has kept only %d old results (%v): adapt ageWorker to the store's layout", agedWorker, len(trees), err)
	}
}
