package snapshots

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/credentials/tlsdir"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/s3"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

type RestoreOptions struct {
	Yes          bool
	OtherCluster bool
	TLSDir       string
	Nodes        []string
	UndoDir      string
	S3           s3.Options
}

// Run replaces the cluster's state with the snapshot at source: a file, a bucket, or - for standard input.
func (o *RestoreOptions) Run(ctx context.Context, e *cmdenv.Env, source string) error {
	e.FitsTerminal = true
	if source == "-" && !o.Yes {
		return cmdenv.UsageError("the snapshot is on standard input, so weir cannot ask: use --yes")
	}
	f, err := Open(ctx, e, source, o.S3)
	if err != nil {
		return err
	}
	defer f.Close()
	next := f.State
	cl, err := o.newClient(e)
	if err != nil {
		return err
	}
	defer cl.Close()
	if !o.Yes {
		header, now, err := loadClusterState(ctx, cl, &cmdenv.ProgressCounter{Env: e, Phase: "reading the present state"})
		e.EndProgress()
		if err != nil {
			return err
		}
		consequences := describeLoss(now, next) + strings.ReplaceAll(describeWorkerRestarts(now, next), "\n", " ")
		if err := confirmRestore(e, f.Header, header, consequences); err != nil {
			return err
		}
		// The confirmation has named both clusters, so the user has accepted a snapshot of another
		// cluster.
		o.OtherCluster = true
	}
	return o.replaceState(ctx, e, cl, f.content, next)
}

// replaceState saves the cluster's state, and then restores a snapshot file whose state is next.
func (o *RestoreOptions) replaceState(ctx context.Context, e *cmdenv.Env, cl *client.Client, file io.Reader, next *fsm.State) error {
	e.ShowProgress("saving the present state")
	defer e.EndProgress()
	// Fetch the state again now, because it may have changed while the confirmation prompt was
	// open.
	undoFile, now, err := o.saveUndoFile(ctx, e, cl)
	if err != nil {
		return err
	}
	hasUndo := !isEmpty(now)
	if hasUndo {
		e.PrintStatus("saved the present state to %s", undoFile)
	} else {
		_ = os.Remove(undoFile) // nobody wants an empty cluster back, and a leftover file does no harm
	}
	reply, err := restoreSnapshot(ctx, cl, io.TeeReader(file, &cmdenv.ProgressCounter{
		Env:   e,
		Phase: "restoring the snapshot",
	}), o.OtherCluster)
	if err != nil && hasUndo {
		if why := client.Reason(err); why != reason.Refused && why != reason.Invalid {
			e.PrintStatus("if the state was replaced in spite of the error below, this undoes it:")
			o.printUndoCommand(e, undoFile)
		} else if os.Remove(undoFile) == nil {
			e.PrintStatus("nothing was restored, so that file was removed")
		}
	}
	if err != nil {
		return err
	}
	c := reply.Snapshot.Content
	e.PrintStatus("restored the state of %s: %d pools, %d clients, %d jobs to run\n%s",
		time.UnixMilli(reply.Snapshot.SavedMs).UTC().Format(time.RFC3339), c.Pools, c.Clients, c.JobsQueued+c.JobsInBackOff+c.JobsRunning,
		describeLoss(now, next)+describeWorkerRestarts(now, next))
	if hasUndo {
		e.PrintStatus("to undo the restore:")
		o.printUndoCommand(e, undoFile)
	}
	return nil
}

// printUndoCommand prints the command that undoes the restore. It does not wrap the line, so that
// it can be copied.
func (o *RestoreOptions) printUndoCommand(e *cmdenv.Env, file string) {
	e.EndProgress()
	fmt.Fprintf(e.Stderr, "  %s\n", o.undoCommand(e, file))
}

func (o *RestoreOptions) newClient(e *cmdenv.Env) (*client.Client, error) {
	if o.TLSDir == "" {
		return e.NewClient(client.Options{Notice: e.PrintNotice})
	}
	return tlsdir.ClientAsNode(e, o.TLSDir, o.Nodes, client.DefaultRetryFor)
}

// confirmRestore prints a comparison of the snapshot with the cluster's current state, and asks for
// confirmation.
func confirmRestore(e *cmdenv.Env, snapshot, now *pb.SnapshotFile, loss string) error {
	err := ui.Text{W: e.Stderr, Now: e.Now()}.Print(nil, func(t *ui.Table) {
		t.Row("", "SNAPSHOT", "CLUSTER NOW")
		row := func(what string, of func(*pb.SnapshotContent) int64) {
			t.Row(what, of(snapshot.Content), of(now.Content))
		}
		t.Row("time", ui.FormatDateTime(snapshot.SavedMs), ui.FormatDateTime(now.SavedMs))
		row("pools", (*pb.SnapshotContent).GetPools)
		row("clients", (*pb.SnapshotContent).GetClients)
		row("capabilities", (*pb.SnapshotContent).GetCapabilities)
		row("waiting jobs", func(c *pb.SnapshotContent) int64 { return c.JobsQueued + c.JobsInBackOff })
		row("running jobs", (*pb.SnapshotContent).GetJobsRunning)
		row("finished jobs", (*pb.SnapshotContent).GetJobsFinished)
		row("build logs", (*pb.SnapshotContent).GetLogs)
	})
	if err != nil {
		return err
	}
	question := "Everything that has changed since the snapshot is lost, and running builds are stopped. " + loss
	if snapshot.ClusterId != now.ClusterId {
		question += fmt.Sprintf(" The snapshot is of another cluster, %s.", ui.Clean(snapshot.ClusterId))
	}
	e.AnnounceRisk(question)
	fmt.Fprintf(e.Stderr, "Replace the state of cluster %s? Type yes: ", ui.Clean(now.ClusterId))
	answer, err := bufio.NewReader(e.Stdin).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("read the answer: %w", err)
	}
	if strings.TrimSpace(answer) != "yes" {
		return cmdenv.UsageError("nothing was restored: the answer was not yes; --yes restores without asking")
	}
	return nil
}

// restoreSnapshot sends a snapshot file to the cluster.
func restoreSnapshot(ctx context.Context, cl *client.Client, file io.Reader, otherCluster bool) (*pb.RestoreSnapshotReply, error) {
	// Make a unary call first: it waits for a leader, which the streaming call below does not.
	if _, err := cl.Members().ListMembers(ctx, &pb.ListMembersRequest{}); err != nil {
		return nil, err
	}
	stream, err := cl.Backups().Restore(ctx)
	if err != nil {
		return nil, err
	}
	for buf := make([]byte, 256<<10); ; {
		n, err := io.ReadFull(file, buf)
		if n > 0 && stream.Send(&pb.RestoreSnapshotRequest{Data: buf[:n], OtherCluster: otherCluster}) != nil {
			break // CloseAndRecv returns the reason why Send failed.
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
