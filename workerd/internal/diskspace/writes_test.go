package diskspace

import (
	"testing"

	"github.com/weirbuild/weir/internal/sys/osfile"
)

func TestWritesFreeOnlyWhatIsShort(t *testing.T) {
	runOnMachine(t, func(m *machine) {
		results := m.addCache("a/results", 10)
		results.disk.write(share(90, 80))
		var writes Writes
		want := func(size, toFree Amount) {
			m.Helper()
			if got := writes.Begin(results.dir, size); got != toFree {
				m.Errorf("a tree of %v should free %v, want %v", size, got, toFree)
			}
		}
		want(share(4, 4), Amount{})
		want(share(2, 4), share(2, 0))
		want(share(1, 4), share(1, 4))
		writes.End(share(4, 4))
		want(share(1, 3), share(0, 3))
		want(share(101, 1), Amount{})

		statDisk = func(string) (osfile.Disk, error) { return osfile.Disk{Size: diskSize.Bytes}, nil } // as on btrfs
		want(share(1, 1), share(1, 0))
	})
}
