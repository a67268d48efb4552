package fleet

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/credentials/tlsdir"
	"github.com/weirbuild/weir/internal/text/shellquote"
)

// refuseExpiredCertificates returns an error with the commands that renew the named nodes' certificates in the
// directory, if they have expired. weir setup renew cannot do that, because it needs the lost machines.
func (in *installer) refuseExpiredCertificates() error {
	var commands string
	for _, m := range in.machines {
		if m.node == nil {
			continue
		}
		certs := tlsdir.ReadCertificates(filepath.Join(in.dir.tlsDir(*m.node), tlsdir.NodeFile))
		if len(certs) == 0 || in.Now().Before(certs[0].NotAfter) {
			continue
		}
		commands += fmt.Sprintf("\n  `weir tls cert create --dir %s --name %s --host %s`",
			quoteIfNeeded(in.dir.joinPath("tls")), m.node.Name, strings.Join(listHostsToRenew(*m.node, certs[0]), " --host "))
	}
	if commands == "" {
		return nil
	}
	return cmdenv.UsageError("nothing has been changed, because node certificates in %s have expired. Make new ones:%s\n"+
		"If a machine still has its /etc/weir/tls, copy the new files there. Then repeat the restore", in.dir, commands)
}

// quoteIfNeeded returns a path as one word of a shell.
func quoteIfNeeded(path string) string {
	if strings.ContainsAny(path, " \t\"'$&()*;<>?[]`|") {
		return shellquote.Word(path)
	}
	return path
}
