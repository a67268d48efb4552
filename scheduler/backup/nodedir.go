package backup

import "time"

// NodeDir is where the snapshot agent that set-up runs beside a node keeps its snapshots, until the
// operator names another place. They are lost with the node.
const NodeDir = "/var/lib/weir-backups"

// AgentLifetime is how long after its last snapshot an agent counts as one that should still run.
const AgentLifetime = 7 * 24 * time.Hour
