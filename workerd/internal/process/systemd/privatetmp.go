package systemd

import (
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/weirbuild/weir/internal/sys/mountinfo"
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

// listPrivateTmpDirs returns the mount points whose source is a directory that systemd has made for PrivateTmp.
var listPrivateTmpDirs = sync.OnceValue(func() (dirs []string) {
	table, _ := os.ReadFile("/proc/self/mountinfo") // only Linux has this file
	for m := range mountinfo.Parse(table) {
		if strings.Contains(m.Root, "/systemd-private-") {
			dirs = append(dirs, m.Point)
		}
	}
	return dirs
})
