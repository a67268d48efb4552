//go:build linux

package docker

import (
	"context"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
)

// hostNetworkLabel matches the label of a BuildKit worker whose steps have no network of their own.
var hostNetworkLabel = lazyregexp.New(`(?m)^\s*org\.mobyproject\.buildkit\.worker\.network:\s+host\s*$`)

// HostNetworkWarning is the warning for the operator when SharesHostNetwork is true.
const HostNetworkWarning = "Dockerfile steps get the network of buildkitd's host, where they reach its loopback and each other: " +
	"start buildkitd with --oci-worker-net=bridge"

// SharesHostNetwork reports whether an engine says that it runs steps in its host's network. It is
// false for Docker, which gives steps a bridge network.
func SharesHostNetwork(ctx context.Context, e Engine) bool {
	if limited, ok := e.(limitedEngine); ok {
		e = limited.Engine
	}
	b, ok := e.(*BuildKit)
	if !ok {
		return false
	}
	workers, err := b.runBuildctl(ctx, "debug", "workers", "--verbose")
	return err == nil && hostNetworkLabel.MatchString(workers)
}
