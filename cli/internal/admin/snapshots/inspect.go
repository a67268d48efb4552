package snapshots

import (
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/s3"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/backup"
)

// Inspect reads the whole snapshot at source, and describes it. If source is a directory or a
// prefix, it returns the snapshots there instead.
func Inspect(ctx context.Context, e *cmdenv.Env, source string, access s3.Options) (*pb.SnapshotFile, *pb.SnapshotList, error) {
	content, release, err := openForOneRead(ctx, e, source, access)
	if errors.Is(err, errNotOneFile) {
		list, err := listSnapshots(ctx, source, access)
		if err == nil && !slices.ContainsFunc(list, func(s *pb.ListedSnapshot) bool { return s.Error == "" }) {
			err = cmdenv.UsageError("none of the files in %s is a valid snapshot; %s: %s",
				source, ui.Clean(list[0].Location), ui.Clean(list[0].Error))
		}
		return nil, &pb.SnapshotList{Snapshots: list}, err
	}
	if err != nil {
		return nil, nil, err
	}
	defer release()
	header, err := backup.Inspect(content)
	if err != nil {
		return nil, nil, cmdenv.UsageError("read snapshot %s: %w", source, err)
	}
	return header, nil, nil
}

// openForOneRead is like openSnapshot, but needs no temporary file for a pipe.
func openForOneRead(ctx context.Context, e *cmdenv.Env, source string, access s3.Options) (_ io.Reader, release func(), _ error) {
	if strings.HasPrefix(source, s3.Scheme) || access != (s3.Options{}) {
		return openSnapshot(ctx, e, source, access)
	}
	if source == "-" {
		return e.Stdin, func() {}, nil
	}
	if info, err := os.Stat(source); err == nil && info.IsDir() {
		return nil, nil, errNotOneFile
	}
	f, err := os.Open(source)
	if err != nil {
		return nil, nil, cmdenv.UsageError("read snapshot: %w", err)
	}
	return f, func() { _ = f.Close() }, nil
}
