package fleet

import (
	"context"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/internal/protocol/statustext"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/scheduler/backup"
)

// backupAgentTimeout is how long set-up waits for an agent's first snapshot. It includes a restart by systemd.
const backupAgentTimeout = 20 * time.Second

// readLastBackup returns the time of the newest backup that any node knows of.
func readLastBackup(ctx context.Context, cl *client.Client) time.Time {
	var newestMs int64
	for _, report := range cl.Survey(ctx) {
		newestMs = max(newestMs, report.Status.GetLastBackupMs())
	}
	return time.UnixMilli(newestMs)
}

// installBackupAgent installs a machine's snapshot agent, and asks the cluster whether the agent
// works. It returns a message for the user if something is wrong, or else "".
//
// A new agent stores a snapshot at once. The cluster records only its newest backup, and not which
// agent stored it, so callers must install one agent at a time. For an agent that was already
// installed, the cluster only shows that some agent works, so its own last log line counts too.
func installBackupAgent(ctx context.Context, cl *client.Client, agent setup.BackupAgent, c capability.Capability) (string, error) {
	stateBefore, err := agent.ReadState()
	if err != nil {
		return "", err
	}
	recentSince := time.Now().Add(-backup.AgentLifetime)
	lastBackup := readLastBackup(ctx, cl)
	awaitedAfter := recentSince
	if stateBefore == setup.AgentAbsent {
		awaitedAfter = lastBackup
	}
	output, err := agent.Install(c)
	if err != nil || output != "" {
		return output, err
	}
	state, hasStored, err := awaitBackup(ctx, cl, agent, awaitedAfter)
	lastLine := agent.ReadLastLogLine()
	var problem string
	switch {
	case err != nil:
		return "", err
	case hasStored && strings.Contains(lastLine, statustext.SnapshotFailed):
		problem = "warning: weir-backup could not store its last snapshot: read 'journalctl -u weir-backup' there"
	case hasStored:
		return "", nil
	case state == setup.AgentOff:
		return "its snapshot agent is turned off", nil
	case state != setup.AgentRunning:
		problem = "warning: weir-backup does not run: read 'journalctl -u weir-backup' there"
	case lastBackup.After(recentSince):
		problem = "warning: the cluster has recorded no snapshot of this weir-backup. That is right if other agents have stored " +
			"snapshots off the nodes within a week; otherwise read 'journalctl -u weir-backup' there"
	default:
		problem = "warning: weir-backup stores no snapshots: read 'journalctl -u weir-backup' there"
	}
	return strings.TrimSpace(problem + "\n" + lastLine), nil
}

// awaitBackup waits until the agent runs and reports no failure, and the cluster has recorded a backup after a time
// or the agent stands by. ok is false if the agent does not run, or neither has happened.
func awaitBackup(ctx context.Context, cl *client.Client, agent setup.BackupAgent, after time.Time) (_ setup.AgentState, ok bool, _ error) {
	deadline := time.Now().Add(backupAgentTimeout)
	for {
		state, err := agent.ReadState()
		if err != nil || state == setup.AgentOff {
			return state, false, err
		}
		lastLine := agent.ReadLastLogLine()
		ok = state == setup.AgentRunning && (strings.Contains(lastLine, statustext.StandingBy) || readLastBackup(ctx, cl).After(after))
		// A last failure may be from before the agent got its new capability.
		isWorking := ok && !strings.Contains(lastLine, statustext.SnapshotFailed)
		if isWorking || time.Now().After(deadline) {
			return state, ok, nil
		}
		if err := retry.Sleep(ctx, 250*time.Millisecond); err != nil {
			return state, false, err
		}
	}
}
