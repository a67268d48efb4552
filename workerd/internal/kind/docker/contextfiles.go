//go:build linux

package docker

import (
	"io/fs"
	"os"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/internal/tree"
)

// contextFile is a file, link or directory of a build context.
type contextFile struct {
	name   string
	mode   fs.FileMode
	size   int64
	order  int64         // the file's time on disk if Request.KeepsOrder is set; otherwise 0
	digest tree.Digest   // of the content; set only if the file may be a twin (see contexttimes.go)
	age    time.Duration // how much older than the context's newest file it will be
}

// listContext lists everything below root, the top of the request's context, in the order of names.
func (r Request) listContext(root *os.Root) (files []*contextFile, err error) {
	if r.contextFiles != nil {
		return r.contextFiles, nil
	}
	err = tree.Walk(root, func(_ tree.Dir, name string, stat tree.Stat) error {
		if name == "." {
			return nil
		}
		f := &contextFile{name: name, mode: stat.Mode, size: stat.Size}
		if r.KeepsOrder {
			f.order = stat.Modified
		}
		files = append(files, f)
		return nil
	})
	return files, err
}

// forEachFile calls visit for each file, from several goroutines.
func forEachFile(root *os.Root, files []*contextFile, visit func(*tree.Cursor, *contextFile) error) error {
	const filesInPart, maxGoroutines = 256, 8
	var parts errgroup.Group
	parts.SetLimit(min(runtime.GOMAXPROCS(0), maxGoroutines))
	for part := range slices.Chunk(files, filesInPart) {
		parts.Go(func() error {
			disk := tree.NewCursor(root)
			defer disk.Close()
			for _, f := range part {
				if err := visit(disk, f); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return parts.Wait()
}
