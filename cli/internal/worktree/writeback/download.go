package writeback

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/weirbuild/weir/cli/internal/worktree/upload"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
)

// GuardDownload returns unpack options that keep a download into dir from overwriting what the user
// changed while the job ran. With keepsSources, the download replaces no uploaded file at all.
func (b *Baseline) GuardDownload(dir string, keepsSources bool) bundle.UnpackOptions {
	g := &downloadGuard{
		Baseline: b, destination: resolveDestination(dir), keepsSources: keepsSources,
		wasAsked: map[string]bool{}, replaceable: map[string]fs.FileInfo{},
	}
	return bundle.UnpackOptions{KeepLocal: true, NewestTime: b.chooseNewestTime(), Skip: g.findReasonToKeep}
}

// resolveDestination returns the absolute path of a download's directory, to compare it with the working tree's.
func resolveDestination(dir string) string {
	resolved, err := upload.ResolveDir(dir)
	parent := filepath.Dir(dir)
	// dir does not exist yet. The download will create it.
	if err != nil && parent != dir {
		return filepath.Join(resolveDestination(parent), filepath.Base(dir))
	}
	return resolved
}

type downloadGuard struct {
	*Baseline
	destination  string
	keepsSources bool
	// wasAsked holds the names that findReasonToKeep has seen. The unpacker asks about a name a
	// second time only if the local file differs from the artifact.
	wasAsked map[string]bool
	// replaceable holds the files that were not uploaded and were found unchanged, as they were at
	// that check.
	replaceable map[string]fs.FileInfo
}

// findReasonToKeep returns why the local file must not be replaced with the job's version, or "" if
// it may be.
func (g *downloadGuard) findReasonToKeep(name string) string {
	const advice = "; `weir job download` fetches the build's version"
	file := filepath.Join(g.destination, filepath.FromSlash(name))
	// After an error inTree is empty, so the file counts as not uploaded.
	inTree, _ := filepath.Rel(g.Dir, file)
	sent := g.FindSent(filepath.ToSlash(inTree))
	differs := g.wasAsked[name]
	g.wasAsked[name] = true
	switch {
	case sent == nil && g.hasChangedSinceStart(file):
		return "it was created or changed here while the build ran" + advice
	case sent == nil:
		return ""
	case g.keepsSources && differs:
		return "it is one of your sources, which an artifact does not replace; `weir job download` fetches the command's version"
	case !g.isAsSent(sent):
		return "you have changed it since the upload" + advice
	}
	return ""
}

func (g *downloadGuard) isAsSent(sent *tree.File) bool {
	root, err := os.OpenRoot(g.Dir)
	if err != nil {
		return false
	}
	defer root.Close()
	local, _, err := g.ReadLocal(root, sent.Name)
	return err == nil && local.HasSameContent(sent)
}

// hasChangedSinceStart reports whether a file was created or changed after the upload began. It is
// for files that weir never read, such as ignored ones, so it can use only their times.
func (g *downloadGuard) hasChangedSinceStart(file string) bool {
	now, err := os.Lstat(file)
	if err != nil {
		return false
	}
	// Trust an earlier check if the file is still the same: the download itself updates a file's
	// ctime when it replaces another hard link to that file.
	if before, ok := g.replaceable[file]; ok && isSameVersion(before, now) {
		return false
	}
	if readChangeTime(file, now).After(g.StartedAt) {
		return true
	}
	g.replaceable[file] = now
	return false
}

func isSameVersion(a, b fs.FileInfo) bool {
	return os.SameFile(a, b) && a.ModTime().Equal(b.ModTime()) && a.Size() == b.Size()
}

// chooseNewestTime returns the latest modification time that a downloaded artifact may get. That
// time is before every edit that the job has not seen, so that a local make does not consider the
// artifact up to date.
func (b *Baseline) chooseNewestTime() time.Time {
	newest := time.Now()
	// The job may have built a file before it received the edit of that file's source.
	if b.hasEdits {
		newest = b.StartedAt
	}
	keepBefore := func(edit time.Time) {
		newest = slices.MinFunc([]time.Time{newest, b.StartedAt, edit.Add(-time.Millisecond)}, time.Time.Compare)
	}
	// A newer root directory means that a file was created or deleted in it.
	if info, err := os.Stat(b.Dir); err == nil && info.ModTime().After(b.StartedAt) {
		keepBefore(info.ModTime())
	}
	for i := range b.Files() {
		sent := &b.Files()[i]
		now, err := os.Lstat(filepath.Join(b.Dir, filepath.FromSlash(sent.Name)))
		// A deletion shows in the modification time of the parent directory.
		if err != nil || sent.Type == tree.Absent {
			continue
		}
		hasOtherSize := sent.Type == tree.Regular && sent.Flags&upload.IsConverted == 0 && now.Size() != sent.Size
		if hasOtherSize || now.ModTime().UnixNano() != sent.Time {
			keepBefore(now.ModTime())
		}
	}
	return newest
}
