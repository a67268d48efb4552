package upload

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/fsutil"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
)

// These are the steps of a write-back that change single files.

// readLocal describes what has a name in the tree now, as it would be sent. Its type is 0 if there is nothing.
func (w *writeBack) readLocal(name string) (f tree.File, mode fs.FileMode, err error) {
	f.Name = name
	info, err := w.root.Lstat(name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return f, 0, nil
	case err != nil:
		return f, 0, err
	case info.Mode().IsRegular():
		f.Type, f.Size, f.IsExecutable = tree.Regular, info.Size(), info.Mode()&0o100 != 0
		if sent := w.findSent(name); sent != nil {
			if f.Flags = sent.Flags; ignoresModes(w.repositories, name) {
				f.IsExecutable = sent.IsExecutable
			}
		}
		f.Digest, err = digestFile(w.root, &f)
	case info.Mode().Type() == fs.ModeSymlink:
		var target string
		target, err = w.root.Readlink(name)
		f.Type, f.Digest = tree.Symlink, sha256.Sum256([]byte(filepath.ToSlash(target)))
	default:
		f.Type = tree.Directory
	}
	return f, info.Mode().Perm(), err
}

func (w *writeBack) removeFile(ctx context.Context, name string) error {
	sent := w.findSent(name)
	if sent == nil || w.findObstacle(name) != "" {
		return nil // the job never had it from here
	}
	local, mode, err := w.readLocal(name)
	switch {
	case err != nil || local.Type == 0:
		return err
	case !local.HasSameContent(sent):
		w.skipName(name, "the command has deleted it, but you have changed it meanwhile")
		return nil
	case local.Type == tree.Directory:
		_ = w.root.Remove(name) // it stays while it has other files
		return nil
	case w.isIgnored[name]:
		w.refuseName(name, "the command has deleted it, but git ignores it here")
		return nil
	}
	if err := w.backUpFile(ctx, &local); err != nil {
		return err
	}
	if err = w.root.Remove(name); err == nil {
		w.Deleted, w.removed[local.Digest] = append(w.Deleted, name), removedFile{mode, local.Flags}
	}
	return err
}

// writeFile replaces a file or link in one step, unless the user has changed it. content is nil for a link.
func (w *writeBack) writeFile(ctx context.Context, e *bundle.Entry, content io.Reader) error {
	name := strings.TrimPrefix(e.Name, layers.ChangedFiles+"/")
	reason := w.findObstacle(name)
	if w.isIgnored[name] {
		reason = "git ignores it here" + w.adviseDownload()
	}
	if e.Type == bundle.Symlink && !leadsIntoTree(name, e.Link) {
		reason = fmt.Sprintf("it is a link to %q, which may lead out of your working tree", e.Link)
	}
	if reason != "" {
		w.refuseName(name, reason)
		return nil
	}
	temp := newTempName(path.Dir(name))
	defer func() { _ = w.root.Remove(temp) }() // it is gone after a success
	next, err := w.createFile(temp, name, e, content)
	if err == nil {
		err = w.replaceFile(ctx, temp, &next)
	}
	if err != nil {
		return fmt.Errorf("write %q: %w", name, err)
	}
	return nil
}

// createFile writes the job's version of a file under a temporary name, with the line ends that the user has.
func (w *writeBack) createFile(temp, name string, e *bundle.Entry, content io.Reader) (tree.File, error) {
	next := layers.FileOf(e)
	next.Name = name
	if err := w.root.MkdirAll(path.Dir(name), 0o777); err != nil {
		return next, err
	}
	if e.Type == bundle.Symlink {
		return next, w.root.Symlink(e.Link, temp)
	}
	sum, mode := sha256.New(), fs.FileMode(0o666)
	if content = io.TeeReader(content, sum); next.IsExecutable {
		mode = 0o777
	}
	file, err := w.root.OpenFile(temp, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode&e.Mode|0o600)
	if err != nil {
		return next, err
	}
	_, err = io.Copy(file, content)
	if err = errors.Join(err, file.Close()); err != nil {
		return next, err
	}
	next.Digest = [sha256.Size]byte(sum.Sum(nil))
	earlier, isRenamed := w.removed[next.Digest]
	if sent := w.findSent(name); sent != nil {
		earlier.flags = sent.Flags
	} else if isRenamed && (earlier.mode&0o100 != 0) == next.IsExecutable {
		err = w.root.Chmod(temp, earlier.mode|0o200)
	}
	if err == nil && earlier.flags&isConverted != 0 {
		err = w.restoreLineEnds(temp)
	}
	return next, cmp.Or(err, w.root.Chtimes(temp, time.Time{}, w.times[name]))
}

func (w *writeBack) restoreLineEnds(name string) error {
	text, err := w.root.ReadFile(name)
	if err != nil || bytes.Contains(text, []byte{0}) { // it has become binary
		return err
	}
	return w.root.WriteFile(name, toCRLF(text), 0o600)
}

func (w *writeBack) replaceFile(ctx context.Context, temp string, next *tree.File) error {
	name, sent := next.Name, w.findSent(next.Name)
	local, mode, err := w.readLocal(name)
	switch {
	case err != nil || local.HasSameContent(next):
		return err
	case local.Type == 0 && (sent == nil || sent.Type == tree.Directory):
		return w.moveIntoPlace(temp, next, &w.Made)
	case local.Type == tree.Directory:
		w.refuseName(name, "it is a directory here, with files that the command did not get"+w.adviseDownload())
		return nil
	case sent == nil || !local.HasSameContent(sent):
		w.skipName(name, "you have changed it meanwhile"+w.adviseDownload())
		return nil
	}
	if local.Type == tree.Regular && next.Type == tree.Regular {
		if next.IsExecutable && !local.IsExecutable {
			mode |= mode & 0o444 >> 2
		} else if local.IsExecutable && !next.IsExecutable {
			mode &^= 0o111
		}
		w.copyOwner(name, temp)
		err = w.root.Chmod(temp, mode)
	}
	if err = cmp.Or(err, w.backUpFile(ctx, &local)); err != nil {
		return err
	}
	return w.moveIntoPlace(temp, next, &w.Changed)
}

// copyOwner keeps a replaced file's owner and group, as far as this user may give files away.
func (w *writeBack) copyOwner(from, to string) {
	if info, err := w.root.Lstat(from); err == nil {
		if uid, gid, ok := fsutil.OwnerOf(info); ok && w.root.Lchown(to, uid, gid) != nil {
			_ = w.root.Lchown(to, -1, gid)
		}
	}
}

// moveIntoPlace gives a temporary file its name, and adds that to a list.
func (w *writeBack) moveIntoPlace(temp string, f *tree.File, list *[]string) error {
	if err := w.root.Rename(temp, f.Name); err != nil {
		return err
	}
	*list = append(*list, f.Name)
	sent := w.findSent(f.Name)
	if wasExecutable := sent != nil && sent.IsExecutable; f.IsExecutable != wasExecutable && ignoresModes(w.repositories, f.Name) {
		w.isExecutable[f.Name] = f.IsExecutable
	}
	return nil
}

// leadsIntoTree reports whether a link's target is in the tree, and not in a .git.
func leadsIntoTree(name, target string) bool {
	// A ".." after a name could climb further than it seems to, since that name may be a link.
	climbsLate := strings.Count(path.Clean(target), "..") != strings.Count(target, "..")
	inTree := path.Join(path.Dir(name), target)
	return !path.IsAbs(target) && !climbsLate && (inTree == "." || bundle.IsSafeName(inTree))
}

func newTempName(dir string) string { return path.Join(dir, ".weir-"+rand.Text()[:12]+".tmp") }
