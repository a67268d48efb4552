package setup

import (
	"fmt"
	"strings"

	"github.com/weirbuild/weir/cli/internal/sshshell"
)

// A restore needs empty nodes that begin a cluster. Their configurations may forbid that, or name nodes that are gone.
// Variables take precedence over a configuration in every release, so a temporary drop-in sets these two keys.
// The drop-in is in /run, so that an interrupted restore leaves nothing beyond the next boot.
const (
	bootstrapDropInDir = "/run/systemd/system/weir-server.service.d"
	bootstrapDropIn    = bootstrapDropInDir + "/weir-setup-restore.conf"
)

// AllowBootstrap lets the machine's node begin a cluster with exactly these nodes, including itself.
// It restarts a node that runs. The caller must call EndBootstrap when the node has started.
func (r *Remote) AllowBootstrap(addresses []string) error {
	text := fmt.Sprintf("[Service]\nEnvironment=WEIR_BOOTSTRAP_EXPECT=%d WEIR_JOIN=%s\n", len(addresses), strings.Join(addresses, ","))
	_, err := r.shell.Run(fmt.Sprintf("umask 022; mkdir -p %s; printf %%s %s >%s\nsystemctl daemon-reload; systemctl try-restart %s",
		bootstrapDropInDir, sshshell.Quote(text), bootstrapDropIn, NodeService.Unit))
	return err
}

// EndBootstrap leaves later starts of the node to its configuration again.
func (r *Remote) EndBootstrap() error {
	_, err := r.shell.Run("rm -f " + bootstrapDropIn + "; systemctl daemon-reload")
	return err
}
