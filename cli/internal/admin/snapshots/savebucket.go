package snapshots

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/weirbuild/weir/cli/internal/admin/snapshotagent"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/internal/s3"
	"github.com/weirbuild/weir/proto/pb"
)

// SaveToBucket stores a snapshot of the cluster's state as a new object, s3://BUCKET/PREFIX/NAME.snap.
func SaveToBucket(
	ctx context.Context,
	e *cmdenv.Env,
	cl Source,
	address string,
	access s3.Options,
) (_ *pb.SnapshotFile, size int64, _ error) {
	prefix, name := cutObjectName(address)
	// Without the suffix, the object would not be listed, and could hide a prefix of the same name from a restore.
	if !strings.HasSuffix(name, snapshotagent.Suffix) {
		return nil, 0, cmdenv.UsageError("nothing was saved: name an object that ends with %s, such as %s/weir%[1]s",
			snapshotagent.Suffix, strings.TrimRight(address, "/"))
	}
	bucket, err := snapshotagent.OpenS3(prefix, access)
	if err != nil {
		return nil, 0, cmdenv.UsageError("nothing was saved: %w", err)
	}
	f, release, err := createTemporary()
	if err != nil {
		return nil, 0, fmt.Errorf("save snapshot: %w", err)
	}
	defer release()
	progress := &cmdenv.ProgressCounter{Env: e, Phase: "saving the snapshot"}
	header, err := Save(ctx, cl, e.Stale, io.MultiWriter(f, progress))
	if err != nil {
		return nil, 0, err
	}
	if size, err = f.Seek(0, io.SeekCurrent); err != nil {
		return nil, 0, fmt.Errorf("save snapshot: %w", err)
	}
	e.ShowProgress("storing the snapshot in the bucket")
	err = bucket.Upload(ctx, name, io.NewSectionReader(f, 0, size), size)
	if errors.Is(err, snapshotagent.ErrExists) {
		return nil, 0, cmdenv.UsageError("nothing was saved: %s exists, and weir replaces no object: choose another name", address)
	}
	if err != nil {
		return nil, 0, cmdenv.UsageError("write %s: %w", address, err)
	}
	return header, size, nil
}
