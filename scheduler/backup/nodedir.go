package backup

import (
	"strings"
	"time"

	"github.com/weirbuild/weir/proto/pb"
)

// NodeDir is the default directory for the snapshots of the snapshot agent that set-up installs on
// a node's machine. Snapshots kept there are lost if that machine is lost.
const NodeDir = "/var/lib/weir-backups"

// AgentLifetime is how long a snapshot agent that has stopped is still expected to be running.
const AgentLifetime = 7 * 24 * time.Hour

// IsOnNode reports whether a backup is in NodeDir.
func IsOnNode(b *pb.Backup) bool { return strings.HasPrefix(b.GetTo(), NodeDir+"/") }
