package fleet

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// confirmRestore describes the effects of the restore, and asks the user to confirm that the old
// nodes are switched off. weir cannot check that itself.
func (in *installer) confirmRestore() error {
	r := in.restoration
	if r == nil {
		return nil
	}
	age := in.Now().Sub(time.UnixMilli(r.Header.SavedMs)).Round(time.Second)
	in.AnnounceRisk(fmt.Sprintf("This restores the snapshot of %s (%v old) onto %s. All that has happened since is lost.",
		formatSnapshotTime(r.Header), age, joinNodeNames(in.plan.AllNodes())))
	for _, effect := range in.listRestoreEffects() {
		fmt.Fprintf(in.Stderr, "  - %s\n", strings.Join(ui.Wrap(ui.Clean(effect), 74), "\n    "))
	}
	in.AnnounceRisk("No old node answers here, but the old nodes may only be cut off. Then two clusters would run the same jobs. " +
		"Go on only if all old nodes are off, and will not start again with their data.")
	if !in.Yes && !in.AskToGoOn() {
		return cmdenv.UsageError("nothing has been changed: the answer was not yes; --yes confirms that the old nodes are off")
	}
	return nil
}

// listRestoreEffects returns what the operator must know before the restore.
func (in *installer) listRestoreEffects() []string {
	r := in.restoration
	settings := "The nodes get the settings above, which are as old as the snapshot: repeat later changes in /etc/weir."
	if len(in.lastSettings) == 0 {
		settings = "The snapshot lacks the nodes' settings. A new machine gets the usual node.yaml, " +
			"and keeps its backups on its own disk: repeat your changes in /etc/weir."
	}
	effects := []string{
		describeUnfinishedJobs(r.State),
		"Build logs are gone, and so are artifacts, uploads and saved caches outside a bucket, unless you have copies.",
		"Later revocations and rotations of keys are undone: repeat them. Capabilities that were made since stop working.",
		settings,
	}
	for b := range r.State.Bundles("") {
		if (b.InBucket || b.LeavesBucket) && slices.ContainsFunc(in.machines, (*sshMachine).isNodeWithoutBucket) {
			effects = append(effects, "The cluster has files in a bucket. They come back when you set files-bucket on all nodes, and restart them.")
			break
		}
	}
	if len(r.dropped) > 0 {
		effects = append(effects, fmt.Sprintf("The cluster no longer has the nodes that you have not named: %s.", joinNodeNames(r.dropped)))
	}
	return effects
}

// maxListedJobs limits the jobs that describeUnfinishedJobs names.
const maxListedJobs = 10

func describeUnfinishedJobs(state *fsm.State) string {
	var listed []string
	count := 0
	for j := range state.AllJobs() {
		if j.State == pb.JobState_JOB_STATE_SETTLED {
			continue
		}
		count++
		if count <= maxListedJobs {
			listed = append(listed, fmt.Sprintf("job %d of client %s", j.ID, j.Client))
		}
	}
	if count == 0 {
		return "No job runs again, since the snapshot has no unfinished one."
	}
	if count > maxListedJobs {
		listed = append(listed, fmt.Sprintf("and %d more", count-maxListedJobs))
	}
	return fmt.Sprintf("The snapshot's unfinished jobs run again, even if they have ended since: %s.", strings.Join(listed, ", "))
}

func formatSnapshotTime(header *pb.SnapshotFile) string { return formatMinute(header.SavedMs) }

func joinNodeNames(nodes []setup.Node) string {
	var names []string
	for _, n := range nodes {
		names = append(names, n.Name)
	}
	return strings.Join(names, ", ")
}
