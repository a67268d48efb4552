package upload

import (
	"io/fs"
	"os"
	"path/filepath"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
)

// GuardDownload returns unpack options that keep a download into dir from overwriting what the user
// changed while the job ran. With keepsSources, the download replaces no uploaded file at all.
func (r *Result) GuardDownload(dir string, keepsSources bool) bundle.UnpackOptions {
	g := &downloadGuard{
		Result: r, destination: resolveDestination(dir), keepsSources: keepsSources,
		wasAsked: map[string]bool{}, replaceable: map[string]fs.FileInfo{},
	}
	return bundle.UnpackOptions{KeepLocal: true, NewestTime: r.chooseNewestTime(), Skip: g.findReasonToKeep}
}

// resolveDestination returns the absolute path of a download's directory, to compare it with the working tree's.
func resolveDestination(dir string) string {
	resolved, err := ResolveDir(dir)
	parent := filepath.Dir(dir)
	// dir does not exist yet. The download will create it.
	if err != nil && parent != dir {
		return filepath.Join(resolveDestination(parent), filepath.Base(dir))
	}
	return resolved
}

type downloadGuard struct {
	*Result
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
	inTree, _ := filepath.Rel(g.dir, file)
	sent := g.findSent(filepath.ToSlash(inTree))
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
	root, err := os.OpenRoot(g.dir)
	if err != nil {
		return false
	}
	defer root.Close()
	local, _, err := g.readLocal(root, sent.Name)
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
	if readChangeTime(file, now).After(g.startedAt) {
		return true
	}
	g.replaceable[file] = now
	return false
}

func isSameVersion(a, b fs.FileInfo) bool {
	return os.SameFile(a, b) && a.ModTime().Equal(b.ModTime()) && a.Size() == b.Size()
}
