//go:build linux

package docker

import (
	"strings"

	"golang.org/x/mod/semver"

	"github.com/weirbuild/weir/internal/sys/dataformat"
)

// OldCacheWarning is the warning for the operator when MayHaveOldCache is true.
const OldCacheWarning = "this worker last ran weir 0.6.0 or older, whose cached layers can put wrong files into images: " +
	"empty the engine's cache once with this command"

// MayHaveOldCache reports whether a worker has served a cluster, and last ran release 0.6.0 or older.
func MayHaveOldCache(stateDir string, hasServed bool) bool {
	if !hasServed {
		return false
	}
	release := dataformat.LastRelease(stateDir)
	version := "v" + strings.TrimPrefix(release, "v")
	// Release 0.1.0 did not record itself.
	return release == "" || (semver.IsValid(version) && semver.Compare(semver.MajorMinor(version), "v0.7") < 0)
}

// PruneCommand implements Engine.
func (b *BuildKit) PruneCommand() string { return "buildctl --addr " + b.addr + " prune --all" }

// PruneCommand implements Engine.
func (p *Program) PruneCommand() string { return "docker builder prune --all" }
