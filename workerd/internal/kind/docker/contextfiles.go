//go:build linux

package docker

import (
	"fmt"
	"io/fs"
	"os"
	"runtime"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/internal/tree"
)

// contextFile is a file, link or directory of a build context.
type contextFile struct {
	name   string
	mode   fs.FileMode
	size   int64
	order  fileOrder
	digest tree.Digest // of the content; set only if the file may be a twin (see contexttimes.go)
}

// listContext lists everything below the top of the request's context, in the order of names.
func (r Request) listContext() (files []contextFile, err error) {
	if r.contextFiles != nil {
		return slices.Clone(r.contextFiles), nil
	}
	root, err := os.OpenRoot(r.Context)
	if err != nil {
		return nil, fmt.Errorf("open the build context: %w", err)
	}
	defer root.Close()
	err = tree.Walk(root, func(_ tree.Dir, name string, stat tree.Stat) error {
		if name != "." {
			files = append(files, contextFile{name: name, mode: stat.Mode, size: stat.Size, order: r.findOrder(name, stat)})
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list the files of the build context: %w", err)
	}
	return files, nil
}

// findOrder returns a file's place in the order of times. All files of a commit have the same.
func (r Request) findOrder(name string, stat tree.Stat) fileOrder {
	if r.UploadTime == nil {
		return fileOrder{}
	}
	if original, ok := r.UploadTime(name); ok {
		return fileOrder{time: original}
	}
	return fileOrder{isAdded: true, time: stat.Modified}
}

// forEachFile calls visit for each file, from several goroutines.
func forEachFile(root *os.Root, files []contextFile, visit func(*tree.Cursor, *contextFile) error) error {
	const filesInPart, maxGoroutines = 256, 8
	var parts errgroup.Group
	parts.SetLimit(min(runtime.GOMAXPROCS(0), maxGoroutines))
	for part := range slices.Chunk(files, filesInPart) {
		parts.Go(func() error {
			disk := tree.NewCursor(root)
			defer disk.Close()
			for i := range part {
				if err := visit(disk, &part[i]); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return parts.Wait()
}
