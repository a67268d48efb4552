package snapshots

import (
	"context"
	"errors"
	"io"
	"os"
	"strings"

	"github.com/weirbuild/weir/cli/internal/backups"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/internal/s3"
)

// readSnapshot copies a snapshot to w from a file, from standard input (-) or from S3.
func readSnapshot(ctx context.Context, e *cmdenv.Env, source string, access s3.Options, w io.Writer) error {
	if strings.HasPrefix(source, s3.Scheme) {
		slash := strings.LastIndex(source, "/")
		if slash < len(s3.Scheme) || slash == len(source)-1 {
			return errors.New("name an object: s3://BUCKET/PREFIX/NAME")
		}
		store, err := backups.OpenS3(source[:slash], access)
		if err != nil {
			return err
		}
		return store.Download(ctx, source[slash+1:], w)
	}
	if access != (s3.Options{}) {
		return errors.New("--s3-endpoint, --s3-addressing and --s3-role need a snapshot in a bucket: s3://BUCKET/PREFIX/NAME")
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

// openSnapshot opens a snapshot so that it can be read twice. Anything but a regular file is copied
// to a temporary one first.
func openSnapshot(ctx context.Context, e *cmdenv.Env, source string, access s3.Options) (f *os.File, release func(), err error) {
	if info, err := os.Stat(source); err == nil && info.Mode().IsRegular() && source != "-" && access == (s3.Options{}) {
		if f, err = os.Open(source); err != nil {
			return nil, nil, cmdenv.UsageError("read snapshot: %w", err)
		}
		return f, func() { _ = f.Close() }, nil
	}
	if f, err = os.CreateTemp("", "weir-*.snap"); err != nil {
		return nil, nil, cmdenv.UsageError("read snapshot %s: %w", source, err)
	}
	_ = os.Remove(f.Name()) // unlink now, where the system allows it, so that a signal leaves no file behind
	release = func() { _, _ = f.Close(), os.Remove(f.Name()) }
	if err = readSnapshot(ctx, e, source, access, f); err == nil {
		_, err = f.Seek(0, io.SeekStart)
	}
	if err != nil {
		release()
		return nil, nil, cmdenv.UsageError("read snapshot %s: %w", source, err)
	}
	return f, release, nil
}
