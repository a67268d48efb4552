//go:build linux

package storetest

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

// Listing has the type, mode, owner and content of each path in a tree. The root's path is "".
type Listing map[string]string

// List reads a tree.
func List(t testing.TB, dir string) Listing {
	t.Helper()
	all := Listing{}
	testenv.Must(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		var content []byte
		var target string
		if info.Mode().IsRegular() {
			content, err = os.ReadFile(path)
		} else if info.Mode().Type() == fs.ModeSymlink {
			target, err = os.Readlink(path)
		}
		stat := info.Sys().(*syscall.Stat_t)
		all[strings.TrimPrefix(path, dir)] = fmt.Sprintf("%v %d:%d %s%s", info.Mode(), stat.Uid, stat.Gid, content, target)
		return err
	}))
	return all
}

// includes reports whether l has all paths of other, unchanged.
func (l Listing) includes(other Listing) bool {
	for path, want := range other {
		if l[path] != want {
			return false
		}
	}
	return true
}

// DescribeDifference returns a line for each path that differs.
func (l Listing) DescribeDifference(want Listing) string {
	all := maps.Clone(l)
	maps.Copy(all, want)
	var lines []string
	for _, path := range slices.Sorted(maps.Keys(all)) {
		if l[path] != want[path] {
			lines = append(lines, fmt.Sprintf("%q is %q, want %q", path, l[path], want[path]))
		}
	}
	return strings.Join(lines, "\n")
}
