//go:build linux && !quick

package diskspace_test

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/workerd/internal/diskspace"
	"github.com/weirbuild/weir/workerd/internal/diskspace/disktest"
)

// Shortage also reports a disk that is short of inodes. It requires the same share of inodes to be
// free as of bytes.
func TestShortOfInodes(t *testing.T) {
	disktest.Inodes(t, 100, func(t *testing.T, dir string) {
		var st unix.Statfs_t
		if err := unix.Statfs(dir, &st); err != nil {
			t.Fatal(err)
		}
		// 9.5% of the disk, so 9 of the 100 inodes must be free, whatever the disk's size
		least := int64(st.Blocks) * int64(st.Bsize) / 1000 * 95
		for i := range 99 { // the root directory takes one of the 100 inodes
			if why := diskspace.Shortage(dir, least); (why != "") != (i > 90) || (i > 90 && !strings.Contains(why, "inodes free, at least")) {
				t.Fatalf("with %d files: %q", i, why)
			}
			if err := os.WriteFile(filepath.Join(dir, strconv.Itoa(i)), nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if diskspace.Shortage(dir, 1) == "" || diskspace.Shortage(dir, 0) != "" {
			t.Error("without any inode")
		}
	})
}

func TestReserveOnAFullDisk(t *testing.T) {
	disktest.Disk(t, 1<<20, func(t *testing.T, dir string) {
		f, err := os.Create(filepath.Join(dir, "f"))
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if kept, err := diskspace.Reserve(f, 64<<10); err != nil || kept != 64<<10 {
			t.Fatalf("kept %d, %v", kept, err)
		}
		if info, err := f.Stat(); err != nil || info.Size() != 0 {
			t.Fatalf("the file has changed: %v, %v", info.Size(), err)
		}
		if why := diskspace.Shortage(dir, 512<<10); why != "" {
			t.Error(why)
		}
		disktest.Fill(t, dir)
		if _, err := f.Write(make([]byte, 64<<10)); err != nil {
			t.Errorf("write into reserved space: %v", err)
		}
		if _, err := f.Write(make([]byte, 64<<10)); !diskspace.IsFull(err) {
			t.Errorf("write beyond it: %v", err)
		}
		if _, err := diskspace.Reserve(f, 512<<10); !diskspace.IsFull(err) {
			t.Errorf("reserve more on a full disk: %v", err)
		}
		if why := diskspace.Shortage(dir, 1); !strings.Contains(why, "nearly full") {
			t.Errorf("a full disk is said to be %q", why)
		}
	})
}
