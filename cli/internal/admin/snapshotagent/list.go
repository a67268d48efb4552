package snapshotagent

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/backup"
)

// headersAtOnce limits the files whose headers ListSnapshots reads at the same time.
const headersAtOnce = 8

// Archive is a directory or a prefix whose snapshots can be read.
type Archive interface {
	// List returns the names of the files.
	List(ctx context.Context) ([]string, error)
	// Location returns the path or URL of the named file.
	Location(name string) string
	// ReadStart returns up to limit bytes from the start of a file, or fs.ErrNotExist.
	ReadStart(ctx context.Context, name string, limit int) ([]byte, error)
}

// ListSnapshots reads the headers of the files whose names end with Suffix. It returns those that
// cannot be read first, and then the others, oldest first.
func ListSnapshots(ctx context.Context, archive Archive) ([]*pb.ListedSnapshot, error) {
	var list []*pb.ListedSnapshot
	err := callWithDeadline(ctx, stallTimeout, func(error) {}, func(ctx context.Context, extend func()) error {
		names, err := archive.List(ctx)
		if err != nil {
			return err
		}
		names = slices.DeleteFunc(names, func(name string) bool { return !strings.HasSuffix(name, Suffix) })
		list = make([]*pb.ListedSnapshot, len(names))
		var reading errgroup.Group
		reading.SetLimit(headersAtOnce)
		for i, name := range names {
			extend()
			reading.Go(func() error {
				list[i] = readListed(ctx, archive, name)
				return ctx.Err()
			})
		}
		return reading.Wait()
	})
	if err != nil {
		return nil, err
	}
	list = slices.DeleteFunc(list, func(s *pb.ListedSnapshot) bool { return s == nil })
	slices.SortFunc(list, func(a, b *pb.ListedSnapshot) int {
		return cmp.Or(cmp.Compare(a.Header.GetSavedMs(), b.Header.GetSavedMs()), cmp.Compare(a.Header.GetIndex(), b.Header.GetIndex()),
			cmp.Compare(a.Location, b.Location))
	})
	return list, nil
}

// isAppleDouble reports whether a file has both the name and the magic number of those in which macOS keeps the
// attributes of another file, as on a USB stick or in a tar archive.
func isAppleDouble(name string, start []byte) bool {
	return strings.HasPrefix(name, "._") && bytes.HasPrefix(start, []byte{0x00, 0x05, 0x16, 0x07})
}

// readListed returns nil for a file that an agent has removed since the listing, and for an AppleDouble file.
func readListed(ctx context.Context, archive Archive, name string) *pb.ListedSnapshot {
	listed := &pb.ListedSnapshot{Location: archive.Location(name)}
	start, err := archive.ReadStart(ctx, name, backup.HeaderBytes)
	if errors.Is(err, fs.ErrNotExist) || isAppleDouble(name, start) {
		return nil
	}
	if err == nil {
		listed.Header, err = backup.ParseHeader(start)
	}
	if err != nil {
		listed.Error = err.Error()
	}
	return listed
}
