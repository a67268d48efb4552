package setup

import (
	"fmt"
	"strings"

	"github.com/weirbuild/weir/internal/text/shellquote"
)

// A restore needs empty nodes that bootstrap a new cluster, but their configurations may forbid
// that, or list nodes that are gone. So a temporary systemd drop-in overrides bootstrap-expect and
// join with environment variables, which take precedence in every release. The drop-in is in /run,
// so that one left by an interrupted restore disappears at the next boot.
const (
	bootstrapDropInDir = "/run/systemd/system/weir-server.service.d"
	bootstrapDropIn    = bootstrapDropInDir + "/weir-setup-restore.conf"
)

// AllowBootstrap lets the machine's node bootstrap a cluster with exactly the nodes at these
// addresses, which include its own. It restarts the node if it is running. The caller must call
// EndBootstrap when the node has started.
func (r *Remote) AllowBootstrap(addresses []string) error {
	text := fmt.Sprintf("[Service]\nEnvironment=WEIR_BOOTSTRAP_EXPECT=%d WEIR_JOIN=%s\n", len(addresses), strings.Join(addresses, ","))
	_, err := r.shell.Run(fmt.Sprintf("umask 022; mkdir -p %s; printf %%s %s >%s\nsystemctl daemon-reload; systemctl try-restart %s",
		bootstrapDropInDir, shellquote.Word(text), bootstrapDropIn, NodeService.Unit))
	return err
}

// EndBootstrap undoes AllowBootstrap, so that the node follows its configuration file again at its
// next start.
func (r *Remote) EndBootstrap() error {
	_, err := r.shell.Run("rm -f " + bootstrapDropIn + "; systemctl daemon-reload")
	return err
}
