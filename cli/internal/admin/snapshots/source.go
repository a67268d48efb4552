package snapshots

import (
	"context"
	"errors"
	"io"
	"os"
	"strings"

	"github.com/weirbuild/weir/cli/internal/admin/snapshotagent"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/internal/s3"
	"github.com/weirbuild/weir/proto/pb"
)

// ErrNeedsBucket means that flags for S3 were given with a file.
var ErrNeedsBucket = errors.New("--s3-endpoint, --s3-addressing and --s3-role need a snapshot in a bucket: s3://BUCKET/PREFIX/NAME")

// cutObjectName splits s3://BUCKET/PREFIX/NAME before NAME. The name is empty if the address ends
// with a slash, or with the bucket.
func cutObjectName(address string) (prefix, name string) {
	slash := strings.LastIndex(address, "/")
	if slash < len(s3.Scheme) {
		return address, ""
	}
	return address[:slash], address[slash+1:]
}

// errNotOneFile means that a source is a directory or a prefix.
var errNotOneFile = errors.New("it is a directory or a prefix")

// readSnapshot copies a snapshot to w from a file, from standard input (-) or from S3.
func readSnapshot(ctx context.Context, e *cmdenv.Env, source string, access s3.Options, w io.Writer) error {
	if strings.HasPrefix(source, s3.Scheme) {
		return downloadSnapshot(ctx, source, access, w)
	}
	if access != (s3.Options{}) {
		return ErrNeedsBucket
	}
	in := e.Stdin
	if source != "-" {
		f, err := os.Open(source)
		if err != nil {
			return err
		}
		defer f.Close()
		in = f
	}
	_, err := io.Copy(w, in)
	return err
}

// downloadSnapshot copies an object to w. An address that names no object is a prefix, unless it
// ends like the name of a snapshot.
func downloadSnapshot(ctx context.Context, address string, access s3.Options, w io.Writer) error {
	prefix, name := cutObjectName(address)
	if name == "" {
		return errNotOneFile
	}
	store, err := snapshotagent.OpenS3(prefix, access)
	if err != nil {
		return err
	}
	err = store.Download(ctx, name, w)
	if snapshotagent.MayBeNoObject(err) && !strings.HasSuffix(name, snapshotagent.Suffix) {
		return errNotOneFile
	}
	return err
}

// openSnapshot opens a snapshot so that it can be read twice. Anything but a regular file is copied
// to a temporary one first. For a directory or a prefix, the error wraps errNotOneFile.
func openSnapshot(ctx context.Context, e *cmdenv.Env, source string, access s3.Options) (f *os.File, release func(), err error) {
	if info, err := os.Stat(source); err == nil && source != "-" && access == (s3.Options{}) {
		if info.IsDir() {
			return nil, nil, cmdenv.UsageError("read snapshot %s: %w", source, errNotOneFile)
		}
		if info.Mode().IsRegular() {
			if f, err = os.Open(source); err != nil {
				return nil, nil, cmdenv.UsageError("read snapshot: %w", err)
			}
			return f, func() { _ = f.Close() }, nil
		}
	}
	if f, release, err = createTemporary(); err != nil {
		return nil, nil, cmdenv.UsageError("read snapshot %s: %w", source, err)
	}
	if err = readSnapshot(ctx, e, source, access, f); err == nil {
		_, err = f.Seek(0, io.SeekStart)
	}
	if err != nil {
		release()
		return nil, nil, cmdenv.UsageError("read snapshot %s: %w", source, err)
	}
	return f, release, nil
}

func createTemporary() (f *os.File, release func(), err error) {
	if f, err = os.CreateTemp("", "weir-*.snap"); err != nil {
		return nil, nil, err
	}
	_ = os.Remove(f.Name()) // unlink now, where the system allows it, so that a signal leaves no file behind
	return f, func() { _, _ = f.Close(), os.Remove(f.Name()) }, nil
}

// listSnapshots lists a directory or a prefix. It returns an error if there is no snapshot.
func listSnapshots(ctx context.Context, place string, access s3.Options) ([]*pb.ListedSnapshot, error) {
	var archive snapshotagent.Archive = snapshotagent.DirArchive(place)
	if strings.HasPrefix(place, s3.Scheme) {
		bucket, err := snapshotagent.OpenS3(place, access)
		if err != nil {
			return nil, cmdenv.UsageError("list the snapshots in %s: %w", place, err)
		}
		archive = bucket
	}
	list, err := snapshotagent.ListSnapshots(ctx, archive)
	if err != nil {
		return nil, cmdenv.UsageError("list the snapshots in %s: %w", place, err)
	}
	if len(list) == 0 {
		return nil, cmdenv.UsageError("there is no snapshot in %s: weir looks for names that end with %s, and not in subdirectories",
			place, snapshotagent.Suffix)
	}
	return list, nil
}
