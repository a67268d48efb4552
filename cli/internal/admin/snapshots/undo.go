package snapshots

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/network/dial"
	"github.com/weirbuild/weir/internal/text/shellquote"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/backup"
)

// loadClusterState returns the cluster's state as it is now, and writes its snapshot file to w.
func loadClusterState(ctx context.Context, cl *client.Client, w io.Writer) (*pb.SnapshotFile, *fsm.State, error) {
	// Make a unary call first: it waits for a leader, which the streaming call below does not.
	if _, err := cl.Members().ListMembers(ctx, &pb.ListMembersRequest{}); err != nil {
		return nil, nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := cl.Backups().Save(ctx, &pb.SaveSnapshotRequest{})
	if err != nil {
		return nil, nil, err
	}
	return backup.Load(io.TeeReader(backup.Receive(stream), w))
}

// saveUndoFile saves the cluster's state to a new file, and returns the file's name and the state.
func (o *RestoreOptions) saveUndoFile(ctx context.Context, e *cmdenv.Env, cl *client.Client) (file string, now *fsm.State, err error) {
	file, err = filepath.Abs(filepath.Join(o.undoDirectory(), fmt.Sprintf("weir-before-restore-%s-%d.snap",
		e.Now().UTC().Format(FileTimeLayout), os.Getpid())))
	if err == nil {
		_, err = WriteFile(file, func(w *os.File) (err error) {
			_, now, err = loadClusterState(ctx, cl, w)
			return err
		})
	}
	if _, local := errors.AsType[*fs.PathError](err); local {
		err = fmt.Errorf("nothing was restored, since the present state cannot be saved (--undo-dir names another directory): %w", err)
	}
	return file, now, err
}

// undoDirectory returns --undo-dir, weir's cache directory, or the one for temporary files.
func (o *RestoreOptions) undoDirectory() string {
	if o.UndoDir != "" {
		return o.UndoDir
	}
	if cache, err := os.UserCacheDir(); err == nil {
		dir := filepath.Join(cache, "weir")
		_ = os.MkdirAll(dir, 0o700) // CreateTemp detects a failure
		if probe, err := os.CreateTemp(dir, ".weir-*"); err == nil {
			_, _ = probe.Close(), os.Remove(probe.Name())
			return dir
		}
	}
	return os.TempDir()
}

// undoCommand returns the command that restores file with the same connection flags as this restore.
func (o *RestoreOptions) undoCommand(e *cmdenv.Env, file string) string {
	args := []string{"weir", "snapshot", "restore", file}
	if o.Yes {
		args = append(args, "--yes")
	}
	// Repeat --connect only if it names a file. Otherwise it may be the capability itself, which is
	// secret.
	if info, err := os.Stat(e.Connect); err == nil && info.Mode().IsRegular() {
		args = append(args, "--connect", e.Connect)
	}
	if proxy, _ := dial.ParseProxy(e.HTTPProxy); proxy != nil && proxy.User != nil {
		// Hide the proxy's credentials, because the printed command may end up in a log.
		args = append(args, "--http-proxy", "http://USER:PASSWORD@"+proxy.Host)
	} else if e.HTTPProxy != "" {
		args = append(args, "--http-proxy", e.HTTPProxy)
	}
	if o.TLSDir != "" {
		args = append(args, "--tls-dir", o.TLSDir)
	}
	for _, node := range o.Nodes {
		args = append(args, "--node", node)
	}
	return shellquote.Join(args)
}

// describeLoss describes the jobs, logs, files and keys that restoring the snapshot would lose.
func describeLoss(now, snapshot *fsm.State) string {
	lost := backup.Compare(now, snapshot)
	text := fmt.Sprintf("The snapshot lacks %d of the cluster's jobs and %d of its build logs (%s).",
		lost.Jobs, lost.Logs, ui.Size(lost.LogBytes))
	switch {
	case lost.Jobs == 0 && lost.Logs == 0:
		text = "The snapshot lacks none of the cluster's jobs."
	case lost.Logs == 0:
	default:
		text += " The nodes keep these logs for a day, in case you undo the restore."
	}
	if n := countBundlesOnlyIn(now, snapshot); n > 0 {
		text += fmt.Sprintf(" It lacks %d of the cluster's artifacts and uploaded directories, which are kept for a day.", n)
	}
	if n := countBundlesOnlyIn(snapshot, now); n > 0 {
		text += fmt.Sprintf(" It names artifacts and uploaded directories that the cluster no longer lists (%d). "+
			"Those that a restore has removed in the last day come back; for others, see docs/operate/files.md.", n)
	}
	if n := backup.Compare(snapshot, now).Logs; n > 0 {
		text += fmt.Sprintf(" A snapshot does not contain build logs: those that the cluster no longer lists (%d) "+
			"come back only if they are still on the nodes' disks.", n)
	}
	if isEmpty(now) && !isEmpty(snapshot) {
		// An empty cluster has no keys to compare with the snapshot's, so give a general warning.
		text += " Revocations and rotations of keys since the snapshot are undone: repeat them."
	}
	return text + describeKeyChanges(now, snapshot)
}

// describeKeyChanges returns a warning that names the pools whose key for secrets the restore would
// change, or "" if there are none.
func describeKeyChanges(now, snapshot *fsm.State) string {
	var pools []string
	for p := range now.Pools() {
		if restored, ok := snapshot.Pool(p.Name); ok && restored.Config.GetRecipient() != p.Config.GetRecipient() {
			pools = append(pools, ui.Clean(p.Name))
		}
	}
	if len(pools) == 0 {
		return ""
	}
	return fmt.Sprintf(" The restore changes the key for secrets to the snapshot's in these pools: %s. "+
		"If that undoes a rotation, run weir pool rotate-key again.", strings.Join(pools, ", "))
}

// countBundlesOnlyIn counts the artifacts and uploaded sources that one state has and the other lacks.
func countBundlesOnlyIn(one, other *fsm.State) (n int) {
	for b := range one.Bundles("") {
		if _, known := other.Bundle(b.Id); !known && b.Committed && b.CacheName == "" {
			n++
		}
	}
	return n
}

// describeWorkerRestarts says which workers need a restart after the restore, as a line of its own, or
// returns "". A worker exits when its capability is refused, and systemd does not start it again.
func describeWorkerRestarts(now, snapshot *fsm.State) (text string) {
	if isEmpty(now) { // workers wait while their nodes are empty
		return ""
	}
	var dropped, returned int
	for c := range now.Capabilities() {
		if kept, known := snapshot.CapabilityByHash(c.Token[:]); isValidForWorkers(c) && (!known || kept.Revoked != 0) {
			dropped++
		}
	}
	pools := map[string]bool{}
	for p := range now.Pools() {
		pools[p.Name] = true
	}
	// A capability that has been revoked stays revoked after a restore, unless the restore also
	// brings back its deleted pool.
	for c := range snapshot.Capabilities() {
		own, known := now.CapabilityByHash(c.Token[:])
		regainsPool := known && len(c.Pools) > 0 && !pools[c.Pools[0]]
		becomesValid := !known || (regainsPool && own.Revoked != 0)
		if isValidForWorkers(c) && becomesValid {
			returned++
		}
	}
	if dropped > 0 {
		text += fmt.Sprintf("\nThe restore ends %s. Workers that use one exit, and systemd does not restart them: "+
			"give them a new capability or undo the restore, then restart them (systemctl restart weir-worker).",
			ui.Count(dropped, "worker capability", "worker capabilities"))
	}
	if returned > 0 {
		text += fmt.Sprintf("\nThe restore brings back %s. "+
			"Restart the workers that exited when theirs was refused (systemctl restart weir-worker).",
			ui.Count(returned, "worker capability", "worker capabilities"))
	}
	return text
}

func isValidForWorkers(c *fsm.Capability) bool {
	return c.Kind == pb.CapabilityKind_CAPABILITY_WORKER && c.Revoked == 0
}
