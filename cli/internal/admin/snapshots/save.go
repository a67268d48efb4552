package snapshots

import (
	"context"
	"errors"
	"io"
	"os"
	"time"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/backup"
)

// Source is the part of a client.Client that Save needs.
type Source interface {
	Members() pb.MembershipClient
	Backups() pb.BackupServiceClient
}

// Save writes a snapshot file of the cluster's state to w and checks it on the way.
func Save(ctx context.Context, cl Source, stale bool, w io.Writer) (*pb.SnapshotFile, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if !stale {
		findNodeWithLeader(ctx, cl)
	}
	stream, err := cl.Backups().Save(ctx, &pb.SaveSnapshotRequest{Stale: stale})
	if err != nil {
		return nil, err
	}
	f, err := backup.Open(io.TeeReader(backup.Receive(stream), w))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	_, err = io.Copy(io.Discard, f)
	return f.Header, err
}

// findNodeWithLeader makes the client switch nodes if its current node is cut off from the leader.
// An ordinary call does that, but a stream does not.
func findNodeWithLeader(ctx context.Context, cl Source) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	// ignore the error: the stream's error will have better advice
	_, _ = cl.Members().ListMembers(ctx, &pb.ListMembersRequest{})
}

// WriteFile writes a private file that gets its name only when it is complete and on disk. If the
// file cannot be created under that name, it returns a usage error.
func WriteFile(file string, write func(*os.File) error) (size int64, err error) {
	isCreated := false
	err = osfile.WriteWith(file, 0o600, osfile.Durable, func(f *os.File) (err error) {
		isCreated = true
		if err = write(f); err == nil {
			size, err = f.Seek(0, io.SeekEnd)
		}
		return err
	})
	if _, notRenamed := errors.AsType[*os.LinkError](err); notRenamed || !isCreated {
		return 0, cmdenv.UsageError("write %s: %w", file, err)
	}
	return size, err
}
