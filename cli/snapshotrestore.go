package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/backup"
)

type restoreOptions struct {
	yes          bool
	otherCluster bool
	tlsDir       string
	nodes        []string
}

func newSnapshotRestore(e *env) *cobra.Command {
	var o restoreOptions
	c := &cobra.Command{
		Use: "restore FILE", Short: "Replace the cluster's state with a snapshot",
		Long: "Replace the state of a running cluster with a snapshot, on all nodes at once. weir first shows what is in the snapshot " +
			"and in the cluster, and asks. Everything that has changed since the snapshot is lost: jobs, pools, clients and capabilities.\n\n" +
			"Builds that are running are stopped. Jobs that were waiting or running at the time of the snapshot run again, by the rules of " +
			"their pool for lost workers. Logs of builds stay where the nodes still have them.\n\n" +
			"To replace a lost cluster, start a new one whose nodes have certificates of the same CA, and restore the snapshot with " +
			"--tls-dir and --node: that needs no capability. If the nodes also have their old addresses, workers and clients " +
			"continue with the capabilities they have. Stop the nodes of the old cluster first.\n\n" +
			"The cluster's own admin capabilities keep working. Capabilities that were revoked since the snapshot stay revoked, " +
			"unless their client or pool was removed.",
		Example: "  weir snapshot restore weir.snap\n" +
			"  weir snapshot restore weir.snap --yes --other-cluster \\\n    --tls-dir /etc/weir/tls --node n1.example.org:7000",
		Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error { return o.run(c.Context(), e, args[0]) },
	}
	e.addClientFlags(c)
	c.Flags().BoolVar(&o.yes, "yes", false, "do not ask")
	c.Flags().BoolVar(&o.otherCluster, "other-cluster", false, "with --yes: restore even if the snapshot is of another cluster")
	c.Flags().StringVar(&o.tlsDir, "tls-dir", "", "`directory` with a node's "+nodeFile+", "+nodeKeyFile+" and "+caFile+", to use instead of a capability")
	c.Flags().StringArrayVar(&o.nodes, "node", nil, "with --tls-dir: `address` of a node; may be repeated")
	c.MarkFlagsRequiredTogether("tls-dir", "node")
	c.MarkFlagsMutuallyExclusive("tls-dir", "connect")
	return c
}

func (o *restoreOptions) run(ctx context.Context, e *env, file string) error {
	snapshot, err := e.inspectSnapshot(file)
	if err != nil {
		return err
	}
	cl, err := o.client(e)
	if err != nil {
		return err
	}
	defer cl.Close()
	if !o.yes {
		now, err := contentNow(ctx, cl)
		if err != nil {
			return err
		}
		if err := e.confirmRestore(snapshot, now); err != nil {
			return err
		}
		o.otherCluster = true // the question names both
	}
	f, err := os.Open(file)
	if err != nil {
		return usageError("read snapshot: %w", err)
	}
	defer f.Close()
	reply, err := restoreSnapshot(ctx, cl, f, o.otherCluster)
	if err != nil {
		return err
	}
	c := reply.Snapshot.Content
	return e.done(nil, "restored the state of %s: %d pools, %d clients, %d jobs to run", time.UnixMilli(snapshot.SavedMs).UTC().Format(time.RFC3339),
		c.Pools, c.Clients, c.JobsQueued+c.JobsInBackOff+c.JobsRunning)
}

func (o *restoreOptions) client(e *env) (*client.Client, error) {
	if o.tlsDir == "" {
		return e.client(client.Options{Notice: e.notice})
	}
	return e.clientAsNode(o.tlsDir, o.nodes, client.DefaultRetryFor)
}

// contentNow returns what is in the cluster's state now.
func contentNow(ctx context.Context, cl *client.Client) (*pb.SnapshotFile, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := cl.Backups().Save(ctx, &pb.SaveSnapshotRequest{})
	if err != nil {
		return nil, err
	}
	return backup.Inspect(backup.Receive(stream))
}

// confirmRestore compares the snapshot with the cluster's state, and asks.
func (e *env) confirmRestore(snapshot, now *pb.SnapshotFile) error {
	err := ui.Text{W: e.stderr, Now: e.now()}.Print(nil, func(t *ui.Table) {
		t.Row("", "SNAPSHOT", "CLUSTER NOW")
		row := func(what string, of func(*pb.SnapshotContent) int64) {
			t.Row(what, of(snapshot.Content), of(now.Content))
		}
		t.Row("time", moment(snapshot.SavedMs), moment(now.SavedMs))
		row("pools", (*pb.SnapshotContent).GetPools)
		row("clients", (*pb.SnapshotContent).GetClients)
		row("capabilities", (*pb.SnapshotContent).GetCapabilities)
		row("waiting jobs", func(c *pb.SnapshotContent) int64 { return c.JobsQueued + c.JobsInBackOff })
		row("running jobs", (*pb.SnapshotContent).GetJobsRunning)
		row("finished jobs", (*pb.SnapshotContent).GetJobsFinished)
	})
	if err != nil {
		return err
	}
	question := "Everything that has changed since the snapshot is lost, and running builds are stopped."
	if snapshot.ClusterId != now.ClusterId {
		question += fmt.Sprintf(" The snapshot is of another cluster, %s.", ui.Clean(snapshot.ClusterId))
	}
	question += fmt.Sprintf(" Replace the state of cluster %s? Type yes: ", ui.Clean(now.ClusterId))
	fmt.Fprintf(e.stderr, "\n%s ", strings.Join(ui.Wrap(question, 78), "\n"))
	answer, err := bufio.NewReader(e.stdin).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("read the answer: %w", err)
	}
	if strings.TrimSpace(answer) != "yes" {
		return usageError("nothing was restored: the answer was not yes; --yes restores without asking")
	}
	return nil
}

// restoreSnapshot sends a snapshot file to the cluster.
func restoreSnapshot(ctx context.Context, cl *client.Client, file io.Reader, otherCluster bool) (*pb.RestoreSnapshotReply, error) {
	if _, err := cl.Members().ListMembers(ctx, &pb.ListMembersRequest{}); err != nil { // waits for a leader, which a stream does not
		return nil, err
	}
	stream, err := cl.Backups().Restore(ctx)
	if err != nil {
		return nil, err
	}
	for buf := make([]byte, 256<<10); ; {
		n, err := io.ReadFull(file, buf)
		if n > 0 && stream.Send(&pb.RestoreSnapshotRequest{Data: buf[:n], OtherCluster: otherCluster}) != nil {
			break // the answer says why
		}
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			break
		}
		if err != nil {
			return nil, fmt.Errorf("read snapshot: %w", err)
		}
	}
	return stream.CloseAndRecv()
}
