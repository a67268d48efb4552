package dirsync

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"time"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/filetimes"
)

// hasModes is false where files have no executable bit.
const hasModes = runtime.GOOS != "windows"

// staging holds the files of an edit until they are complete. Neither the job nor its watchers see them there.
type staging struct {
	dir   string
	owner *bundle.Owner // nil: the worker's user
	count int

	paths    map[string]string // the staged paths, by the files' names in the edit
	settings map[string][]byte // the content of the files that isKeptAsSent accepts
}

func (s *staging) newPath() string {
	s.count++
	return filepath.Join(s.dir, strconv.Itoa(s.count))
}

// stageFiles prepares all that an edit writes, and gives its files their digests.
func (s *staging) stageFiles(ctx context.Context, edit *layers.Edit) error {
	s.paths = map[string]string{}
	s.settings = map[string][]byte{}
	entries, err := edit.Reader.Entries(ctx)
	if err != nil {
		return err
	}
	isWritten := func(name string) bool { return tree.Find(edit.Written, name) != nil }
	for i := range entries {
		if e := &entries[i]; e.Type != bundle.File && isWritten(e.Name) {
			s.paths[e.Name] = s.newPath()
			if err := s.makeDirOrLink(s.paths[e.Name], e); err != nil {
				return err
			}
		}
	}
	return edit.Reader.ReadFiles(ctx, isWritten, func(e *bundle.Entry, content io.Reader) (err error) {
		f := tree.Find(edit.Written, e.Name)
		s.paths[e.Name] = s.newPath()
		f.Digest, err = s.writeFile(s.paths[e.Name], content, f.IsExecutable)
		if err == nil && isKeptAsSent(e.Name) && e.Size <= maxSmallFileBytes {
			s.settings[e.Name], err = os.ReadFile(s.paths[e.Name])
		}
		return err
	})
}

// stageContent prepares a file of the worker's own, and returns its path.
func (s *staging) stageContent(content []byte) (string, error) {
	path := s.newPath()
	_, err := s.writeFile(path, bytes.NewReader(content), false)
	return path, err
}

func (s *staging) makeDirOrLink(path string, e *bundle.Entry) error {
	if e.Type == bundle.Symlink {
		return errors.Join(os.Symlink(e.Link, path), s.setOwner(path))
	}
	return errors.Join(os.Mkdir(path, 0o700), os.Chmod(path, 0o755), s.setOwner(path))
}

func chooseMode(isExecutable bool) fs.FileMode {
	if isExecutable {
		return 0o755
	}
	return 0o644
}

func (s *staging) writeFile(path string, content io.Reader, isExecutable bool) (tree.Digest, error) {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return tree.Digest{}, err
	}
	digest, _, err := tree.DigestContent(io.TeeReader(content, file))
	return digest, errors.Join(err, file.Chmod(chooseMode(isExecutable)), file.Close(), s.setOwner(path))
}

func (s *staging) setOwner(path string) error {
	if s.owner == nil {
		return nil
	}
	return os.Lchown(path, s.owner.UID, s.owner.GID)
}

// moveInto puts a staged file in its place in one step. A regular file gets the modification time
// t.
func (s *staging) moveInto(dir tree.Dir, base string, f *tree.File, t int64) error {
	path := s.paths[f.Name]
	if f.Type != tree.Regular {
		return dir.MoveIn(path, base)
	}
	modified := time.Unix(0, t)
	if err := os.Chtimes(path, modified, modified); err != nil {
		return err
	}
	if runtime.GOOS != "linux" || tree.IsInGit(f.Name) {
		return dir.MoveIn(path, base)
	}
	if overwriteFile(dir, base, path, modified) {
		return nil
	}
	// Some watchers wait only for IN_MODIFY or IN_CLOSE_WRITE. Setting just the time of modification causes
	// the first, and closing the file under its new name the second.
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	if err := dir.MoveIn(path, base); err != nil {
		return err
	}
	_ = os.Chtimes(formatOpenPath(file), time.Time{}, modified) // only for the event: the file already has this time
	return nil
}

// formatOpenPath returns a path for an open file on Linux, whatever has become of its name.
func formatOpenPath(file *os.File) string { return fmt.Sprint("/proc/self/fd/", file.Fd()) }

// chooseTimes maps the user's times in an edit to the times that its files get on the worker. The
// files keep their order. The new times, and the returned now, are later than everything that the
// job has built so far.
func (e *editor) chooseTimes(ctx context.Context) (times map[int64]int64, now int64, err error) {
	now, err = filetimes.Now(e.dir)
	if err != nil {
		return nil, 0, err
	}
	earliest := now + 1
	var usersTimes []int64
	for _, f := range slices.Concat(e.edit.Written, e.edit.Touched) {
		usersTimes = append(usersTimes, f.Time)
		earliest = max(earliest, e.findEarliestTime(&f, now))
	}
	now, err = filetimes.AwaitTime(ctx, e.dir, earliest)
	slices.Sort(usersTimes)
	times = map[int64]int64{}
	for i, t := range slices.Compact(usersTimes) {
		times[t] = now + int64(i)
	}
	return times, now, err
}

// findEarliestTime returns the start of the next second if an edited file would otherwise keep both
// its size and its time in whole seconds, although the user's two versions are at least a second
// apart. Python would miss such a change. In all other cases it returns 0.
func (e *editor) findEarliestTime(f *tree.File, now int64) int64 {
	const second = int64(time.Second)
	old := tree.Find(e.files, f.Name)
	keepsSize := old != nil && f.Type == tree.Regular && old.Size == f.Size
	if !keepsSize || old.OnDisk.Modified/second != now/second {
		return 0
	}
	if max(f.Time-old.Time, old.Time-f.Time) < second {
		return 0
	}
	return (now/second + 1) * second
}
