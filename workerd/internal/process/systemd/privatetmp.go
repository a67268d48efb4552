package systemd

import (
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/weirbuild/weir/internal/sys/mountinfo"
)

// The machine's own files, as root reaches them from a unit.
const (
	MachineRoot   = "/proc/1/root"
	MachineMounts = "/proc/1/ns/mnt"
)

// IsInPrivateTmp reports whether the unit's PrivateTmp hides the machine's file at a path from this process.
func IsInPrivateTmp(path string) bool {
	for _, dir := range listPrivateTmpDirs() {
		if strings.HasPrefix(filepath.Clean(path)+"/", dir+"/") {
			return true
		}
	}
	return false
}

// FindDeletedTmp returns the path of a temporary directory that the unit's PrivateTmp has mounted, and whose source
// on the machine has been deleted. Nothing can be created or mounted there until the unit restarts. It returns ""
// if there is none.
func FindDeletedTmp() string {
	dirs := listPrivateTmpDirs()
	if len(dirs) == 0 {
		return ""
	}
	for m := range readMounts() {
		if slices.Contains(dirs, m.Point) && strings.HasSuffix(m.Root, "//deleted") { // Linux appends this
			return m.Point
		}
	}
	return ""
}

// listPrivateTmpDirs returns the mount points whose source is a directory that systemd has made for PrivateTmp.
var listPrivateTmpDirs = sync.OnceValue(func() (dirs []string) {
	for m := range readMounts() {
		if strings.Contains(m.Root, "/systemd-private-") {
			dirs = append(dirs, m.Point)
		}
	}
	return dirs
})

func readMounts() iter.Seq[mountinfo.Mount] {
	table, _ := os.ReadFile("/proc/self/mountinfo") // only Linux has this file
	return mountinfo.Parse(table)
}
