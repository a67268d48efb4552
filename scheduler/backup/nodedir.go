package backup

import (
	"strings"
	"time"

	"github.com/weirbuild/weir/proto/pb"
)

// NodeDir is where the snapshot agent that set-up runs beside a node keeps its snapshots, until the
// operator names another place. They are lost with the node.
const NodeDir = "/var/lib/weir-backups"

// AgentLifetime is how long an agent that has stopped counts as one that should still run.
const AgentLifetime = 7 * 24 * time.Hour

// IsOnNode reports whether a backup is in NodeDir.
func IsOnNode(b *pb.Backup) bool { return strings.HasPrefix(b.GetTo(), NodeDir+"/") }
