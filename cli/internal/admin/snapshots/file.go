package snapshots

import (
	"context"
	"errors"
	"io"
	"os"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/s3"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/backup"
)

// File is an open snapshot file that has been read completely once, and so is known to be intact.
type File struct {
	Header *pb.SnapshotFile
	State  *fsm.State
	Close  func()

	content *os.File // positioned at the start of the file
}

// Open reads the snapshot at source: a file, an object in a bucket, or - for standard input. Of
// a directory or a prefix, it reads the newest snapshot.
func Open(ctx context.Context, e *cmdenv.Env, source string, access s3.Options) (*File, error) {
	content, release, err := openSnapshot(ctx, e, source, access)
	if errors.Is(err, errNotOneFile) {
		if source, err = findNewest(ctx, e, source, access); err != nil {
			return nil, err
		}
		content, release, err = openSnapshot(ctx, e, source, access)
	}
	if err != nil {
		return nil, err
	}
	header, state, err := backup.Load(content)
	if err == nil {
		_, err = content.Seek(0, io.SeekStart)
	}
	if err != nil {
		release()
		return nil, cmdenv.UsageError("read snapshot %s: %w", ui.Clean(source), err)
	}
	return &File{Header: header, State: state, Close: release, content: content}, nil
}

// IsClusterEmpty reports whether a cluster has never had a capability, and so has nothing to lose. It needs a leader.
func IsClusterEmpty(ctx context.Context, cl *client.Client) (bool, error) {
	_, state, err := loadClusterState(ctx, cl, io.Discard)
	if err != nil {
		return false, err
	}
	return isEmpty(state), nil
}

func isEmpty(state *fsm.State) bool {
	for range state.Capabilities() {
		return false
	}
	return true
}

// RestoreIntoEmpty restores the snapshot into an empty cluster. It fails if the cluster has any
// data, and so does not save the previous state for an undo.
func (f *File) RestoreIntoEmpty(ctx context.Context, e *cmdenv.Env, cl *client.Client) error {
	wasEmpty, err := IsClusterEmpty(ctx, cl)
	if err != nil {
		return err
	}
	if !wasEmpty {
		return errors.New("the nodes have joined a cluster that has data, so nothing was restored: see `weir status`")
	}
	defer e.EndProgress()
	_, err = restoreSnapshot(ctx, cl, io.TeeReader(f.content, &cmdenv.ProgressCounter{Env: e, Phase: "restoring the snapshot"}), true)
	return err
}
