package cli

import (
	"context"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/admin/snapshots"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/credentials/tlsdir"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/s3"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

func newSnapshot(e *cmdenv.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "snapshot", Short: "Back up and restore the cluster's state",
		Long: "Back up and restore the cluster's state: pools, clients, capabilities, workers, jobs and the audit. " +
			"Build logs, artifacts and uploaded directories are not in a snapshot, " +
			"nor are the files of the cluster's CA and the nodes' certificates: back them up as well.\n\n" +
			"A snapshot contains no secret in plain text, but keep it as safe as the nodes' data directories.",
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	c.AddCommand(newSnapshotSave(e), newSnapshotInspect(e), newSnapshotRestore(e), newSnapshotAgent(e))
	return c
}

func newSnapshotSave(e *cmdenv.Env) *cobra.Command {
	var force bool
	var access s3.Options
	c := &cobra.Command{
		Use: "save FILE|-|s3://BUCKET/NAME", Short: "Save the cluster's state to a file, or to standard output",
		Long: "Save the cluster's state, as it is at one moment, to a file, to standard output (-) or to a bucket. The cluster keeps working. " +
			"FILE appears only when it is complete. This needs an admin or backup capability.\n\n" +
			"If FILE exists, it must be empty or an older snapshot of the same cluster. " +
			"Any other file needs --force, and is kept as FILE.replaced-TIME. " +
			"In a bucket, NAME must be new and end with .snap.",
		Example: "  weir snapshot save weir.snap\n  weir snapshot save - | ssh backup 'cat > weir.snap'\n" +
			"  weir snapshot save s3://backups/weir/before-upgrade.snap",
		Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			isInBucket := strings.HasPrefix(args[0], s3.Scheme)
			if !isInBucket && access != (s3.Options{}) {
				return cmdenv.UsageError("%w", snapshots.ErrNeedsBucket)
			}
			return e.WithNotifyingClient(func(cl *client.Client) (err error) {
				defer e.EndProgress()
				var header *pb.SnapshotFile
				var size int64
				switch {
				case args[0] == "-":
					progress := &cmdenv.ProgressCounter{Env: e, Phase: "saving the snapshot"}
					_, err := snapshots.Save(c.Context(), cl, e.Stale, io.MultiWriter(e.Stdout, progress))
					return err
				case isInBucket:
					header, size, err = snapshots.SaveToBucket(c.Context(), e, cl, args[0], access)
				default:
					header, size, err = saveSnapshotFile(c.Context(), e, cl, args[0], force)
				}
				return e.ReportSuccess(err, "saved the state of cluster %s at index %d to %s (%s)",
					header.GetClusterId(), header.GetIndex(), args[0], ui.Size(size))
			})
		},
	}
	e.AddClientFlags(c)
	e.AddStaleFlag(c)
	c.Flags().BoolVar(&force, "force", false, "replace FILE even if it is not an older snapshot of this cluster")
	access.AddFlags(c.Flags())
	return c
}

func saveSnapshotFile(
	ctx context.Context,
	e *cmdenv.Env,
	cl *client.Client,
	name string,
	force bool,
) (header *pb.SnapshotFile, size int64, err error) {
	file, err := osfile.FindTarget(name)
	if err != nil {
		return nil, 0, cmdenv.UsageError("nothing was saved: %w; name a regular file, or - for standard output", err)
	}
	progress := &cmdenv.ProgressCounter{Env: e, Phase: "saving the snapshot"}
	size, err = snapshots.WriteFile(file, func(w *os.File) (err error) {
		if header, err = snapshots.Save(ctx, cl, e.Stale, io.MultiWriter(w, progress)); err != nil {
			return err
		}
		return snapshots.ProtectFile(e, file, header, io.NewSectionReader(w, 0, math.MaxInt64), force)
	})
	return header, size, err
}

func newSnapshotInspect(e *cmdenv.Env) *cobra.Command {
	var access s3.Options
	c := &cobra.Command{
		Use: "inspect FILE|DIR|-|s3://BUCKET/NAME", Short: "Show what is in a snapshot, and whether it is intact",
		Long: "Read a whole snapshot, from a file, from standard input (-) or from a bucket, " +
			"and show where and when it was saved and what is in it. " +
			"This needs no cluster. The exit code is 2 if the file is damaged, incomplete or not a snapshot.\n\n" +
			"Given a directory or a prefix in a bucket, list the files there that end with .snap, oldest first. " +
			"This reads only their beginnings, so it does not show whether they are intact. The exit code is 2 if there is none.",
		Example: "  weir snapshot inspect weir.snap\n  weir snapshot inspect s3://backups/weir",
		Args:    cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			out, err := e.OutputPrinter()
			if err != nil {
				return err
			}
			f, list, err := snapshots.Inspect(c.Context(), e, args[0], access)
			if err != nil {
				return err
			}
			if list != nil {
				return out.Print(list, func(t *ui.Table) { describeSnapshotList(t, list) })
			}
			return out.Print(f, func(t *ui.Table) { describeSnapshot(t, f) })
		},
	}
	e.AddOutputFlag(c, &pb.SnapshotFile{}, &pb.SnapshotList{})
	access.AddFlags(c.Flags())
	return c
}

func describeSnapshotList(t *ui.Table, list *pb.SnapshotList) {
	var unreadable []string
	t.Row("NAME", "CLUSTER", "SAVED", "INDEX")
	for _, s := range list.Snapshots {
		name := ui.Clean(filepath.Base(s.Location))
		if s.Header == nil {
			t.Row(name, "-", "-", "-")
			unreadable = append(unreadable, name+": "+ui.Clean(s.Error))
		} else {
			t.Row(name, snapshots.ShortClusterID(s.Header), snapshots.FormatSavedTime(s.Header), s.Header.Index)
		}
	}
	if len(unreadable) > 0 {
		t.Line("\n%s", strings.Join(unreadable, "\n"))
	}
}

func describeSnapshot(t *ui.Table, f *pb.SnapshotFile) {
	c := f.Content
	t.Row("cluster", ui.Clean(f.ClusterId))
	t.Row("saved", fmt.Sprintf("%s, %s ago, by node %s", snapshots.FormatSavedTime(f), t.Ago(f.SavedMs), ui.Clean(f.Node)))
	t.Row("index", fmt.Sprintf("%d, in term %d", f.Index, f.Term))
	t.Row("feature level", fmt.Sprintf("%d, of weir %s", f.FeatureLevel, ui.Clean(f.Version)))
	t.Row("pools", c.Pools)
	t.Row("clients", c.Clients)
	t.Row("capabilities", c.Capabilities)
	t.Row("workers", c.Workers)
	t.Row("jobs", fmt.Sprintf("%d queued, %d in back-off, %d running, %d finished",
		c.JobsQueued, c.JobsInBackOff, c.JobsRunning, c.JobsFinished))
	t.Row("build logs", fmt.Sprintf("%d (%s), not in this file", c.Logs, ui.Size(c.LogBytes)))
	t.Row("stored files", "not in this file")
	t.Line("The snapshot is whole.")
}

func newSnapshotRestore(e *cmdenv.Env) *cobra.Command {
	var o snapshots.RestoreOptions
	c := &cobra.Command{
		Use: "restore FILE|DIR|-|s3://BUCKET/NAME", Short: "Replace the cluster's state with a snapshot",
		Long: "Replace the state of a running cluster with a snapshot, on all nodes at once. weir first shows what is in the snapshot " +
			"and in the cluster, and asks. Everything that has changed since the snapshot is lost: jobs, pools, clients and capabilities.\n\n" +
			"Given a directory or a prefix in a bucket, weir takes the newest snapshot there, and names it. " +
			"If that is in doubt, as with snapshots of several clusters, weir lists them and restores nothing.\n\n" +
			"Before it changes anything, weir saves the present state, and afterwards prints the command that undoes the restore. " +
			"The nodes keep the build logs and stored files that the snapshot lacks for a day. A snapshot on standard input (-) needs --yes.\n\n" +
			"Builds that are running are stopped. Jobs that were waiting or running at the time of the snapshot run again, by the rules of " +
			"their pool for lost workers.\n\n" +
			"To replace a lost cluster that weir setup has made, use `weir setup ssh --restore`. " +
			"Otherwise start a new one whose nodes have certificates of the same CA, and restore the snapshot with " +
			"--tls-dir and --node: that needs no capability. If the nodes also have their old addresses, workers and clients " +
			"continue with the capabilities they have. Stop the nodes of the old cluster first.\n\n" +
			"The cluster's own admin and backup capabilities keep working; those of another cluster are removed when its snapshot is undone. " +
			"Capabilities that were revoked since the snapshot stay revoked, unless their client or pool was removed.",
		Example: "  weir snapshot restore weir.snap\n" +
			"  weir snapshot restore weir.snap --yes --other-cluster \\\n    --tls-dir /etc/weir/tls --node n1.example.org:7000",
		Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error { return o.Run(c.Context(), e, args[0]) },
	}
	e.AddClientFlags(c)
	c.Flags().BoolVar(&o.Yes, "yes", false, "do not ask")
	c.Flags().BoolVar(&o.OtherCluster, "other-cluster", false, "with --yes: restore even if the snapshot is of another cluster")
	c.Flags().StringVar(&o.TLSDir, "tls-dir", "",
		"`directory` with a node's "+tlsdir.NodeFile+", "+tlsdir.NodeKeyFile+" and "+tlsdir.CAFile+", to use instead of a capability")
	c.Flags().StringArrayVar(&o.Nodes, "node", nil, "with --tls-dir: `address` of a node; may be repeated")
	c.Flags().StringVar(&o.UndoDir, "undo-dir", "", "save the present state in this `directory` (default: weir in your cache directory)")
	o.S3.AddFlags(c.Flags())
	c.MarkFlagsRequiredTogether("tls-dir", "node")
	c.MarkFlagsMutuallyExclusive("tls-dir", "connect")
	return c
}
