//go:build linux

package docker

import (
	"os"
	"strings"

	"golang.org/x/mod/semver"

	"github.com/weirbuild/weir/internal/dataformat"
)

// OldCacheWarning is the warning for the operator when MayHaveOldCache is true.
const OldCacheWarning = "this worker last ran weir 0.6.0 or older, whose cached layers can put wrong files into images: " +
	"empty the engine's cache once with this command"

// MayHaveOldCache reports whether a worker has built Dockerfiles, and last ran release 0.6.0 or older. dir is
// EngineConfig.Dir. Call it before Open, which makes that directory.
func MayHaveOldCache(stateDir, dir string) bool {
	if _, err := os.Stat(dir); err != nil {
		return false
	}
	release := dataformat.LastRelease(stateDir)
	version := "v" + strings.TrimPrefix(release, "v")
	// The first releases did not record themselves.
	return release == "" || (semver.IsValid(version) && semver.Compare(semver.MajorMinor(version), "v0.7") < 0)
}

// PruneCommand implements Engine.
func (b *BuildKit) PruneCommand() string { return "buildctl --addr " + b.addr + " prune --all" }

// PruneCommand implements Engine.
func (p *Program) PruneCommand() string { return "docker builder prune --all" }
