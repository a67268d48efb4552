// Package release says which of weir's earlier releases this one refuses to work with.
// docs/operate/upgrade.md has the promise.
package release

import (
	"strings"

	"golang.org/x/mod/semver"
)

// BaseLevel is the feature level that a node must know. The first release that knows it is 0.13.0.
const BaseLevel = 22

// UpgradeAdvice says how to upgrade nodes that do not know BaseLevel.
const UpgradeAdvice = "upgrade the nodes to 0.13.0 first; or stop all of them, and install this release on each"

// oldestCaller is the oldest release whose workers, gateways and clients the nodes serve. Raise it only when
// you delete something that this release needs.
const oldestCaller = "v0.13.0"

// IsRefused reports whether the nodes refuse a worker, gateway or client of this version. Only the number of a
// release counts. Any other version, such as "dev", a commit's hash or "v0.9.0-12-g1a2b3c4", may name a later commit.
func IsRefused(version string) bool {
	version = "v" + strings.TrimPrefix(version, "v")
	isRelease := semver.Canonical(version) == version && semver.Prerelease(version) == ""
	return isRelease && semver.Compare(version, oldestCaller) < 0
}
