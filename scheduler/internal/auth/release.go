package auth

import (
	"context"
	"strings"

	"github.com/weirbuild/weir/internal/protocol/release"
	"github.com/weirbuild/weir/proto/reason"
)

// programs maps the names in the user agents of weir's own programs to what a message calls them.
var programs = map[string]string{"weir": "client", "weir-worker": "worker", "weir-ocluster": "gateway"}

// checkRelease refuses weir's own programs if they are too old. A caller with another user agent always passes.
func (g *Guard) checkRelease(ctx context.Context) error {
	agent, _, _ := strings.Cut(firstMetadata(ctx, "user-agent"), " ") // gRPC appends its own
	name, version, _ := strings.Cut(agent, "/")
	program, isWeir := programs[name]
	if !isWeir || !release.IsRefused(version) {
		return nil
	}
	return newRefusal(reason.Upgrade, "this %s runs weir %s, which is too old for the cluster: upgrade it to weir %s, as node %s runs",
		program, version, g.Version, g.Name)
}
