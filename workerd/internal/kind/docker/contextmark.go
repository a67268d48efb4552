//go:build linux

package docker

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/tree"
)

// markAttributes are the possible names of the extended attribute that marks a context's files, in
// order of preference. Before Linux 6.6, tmpfs supports only trusted.* attributes, which need root.
var markAttributes = []string{"user.weir.cache", "trusted.weir.cache"}

// cacheGeneration is part of the cache key of every step. A new value makes workers ignore all that earlier
// releases have cached, here or in a registry.
const cacheGeneration = "2"

// markContext sets an extended attribute with cacheGeneration on the files of a request's context.
// An attribute is the only way for a client of the engine to change the cache key of COPY without
// changing the image. If the file system has no extended attributes, the request is built without a
// cache.
func markContext(r *Request, log io.Writer) error {
	root, err := os.OpenRoot(r.Context)
	if err != nil {
		return fmt.Errorf("open the build context: %w", err)
	}
	defer root.Close()
	if r.contextFiles, err = r.listContext(root); err != nil {
		return fmt.Errorf("list the files of the build context: %w", err)
	}
	for _, attribute := range markAttributes {
		err := markFiles(root, r.contextFiles, attribute)
		if err == nil {
			return nil
		}
		if !errors.Is(err, unix.ENOTSUP) && !errors.Is(err, unix.EPERM) {
			return fmt.Errorf("mark the files of the build context: %w", err)
		}
	}
	r.Job = proto.CloneOf(r.Job)
	r.Job.NoCache = true
	_, err = fmt.Fprintln(log, "Warning: building without a cache, since the worker's --work-dir has no extended attributes: "+
		"move it to a file system such as ext4 or XFS")
	return err
}

func markFiles(root *os.Root, files []*contextFile, attribute string) error {
	mark := chooseMark(files)
	return forEachFile(root, files, func(_ *tree.Cursor, f *contextFile) error {
		if !f.mode.IsRegular() {
			return nil
		}
		return markFile(filepath.Join(root.Name(), f.name), attribute, mark)
	})
}

// chooseMark returns the attribute's value: cacheGeneration, plus a digest of the directories whose
// mode is not a checkout's usual 0755. BuildKit does not update its checksum of a directory that it
// has received before, and would otherwise reuse a COPY with the old mode.
func chooseMark(files []*contextFile) string {
	var unusual strings.Builder
	for _, f := range files {
		if f.mode.IsDir() && f.mode.Perm() != 0o755 {
			fmt.Fprintf(&unusual, "%q %s\n", f.name, f.mode)
		}
	}
	if unusual.Len() == 0 {
		return cacheGeneration
	}
	return cacheGeneration + "-" + digestOf(unusual.String())[:16]
}

// changingMode lets markFile make one file at a time writable, since two names may be links to one file.
var changingMode sync.Mutex

func markFile(path, attribute, value string) error {
	mark := func() error {
		if err := unix.Lsetxattr(path, attribute, []byte(value), 0); err != nil {
			return &fs.PathError{Op: "set an attribute of", Path: path, Err: err}
		}
		return nil
	}
	if err := mark(); !errors.Is(err, unix.EACCES) {
		return err
	}
	// Only root may set attributes on a read-only file, so make the file writable for a moment.
	changingMode.Lock()
	defer changingMode.Unlock()
	info, err := os.Lstat(path)
	if err != nil {
		return err
	}
	if err := os.Chmod(path, info.Mode()|0o200); err != nil {
		return err
	}
	return errors.Join(mark(), os.Chmod(path, info.Mode()))
}
