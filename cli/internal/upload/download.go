package upload

import (
	"io/fs"
	"os"
	"path/filepath"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
)

// GuardDownload returns the options for a download into a directory in which the user went on working while the
// job ran. With keepsSources, it replaces no uploaded file.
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
	if err != nil && parent != dir { // the download makes it
		return filepath.Join(resolveDestination(parent), filepath.Base(dir))
	}
	return resolved
}

type downloadGuard struct {
	*Result
	destination  string
	keepsSources bool
	wasAsked     map[string]bool        // the second question is only about a file that differs
	replaceable  map[string]fs.FileInfo // of the files that were not sent
}

// findReasonToKeep returns why the job's version of a file would undo the user's work, or "".
func (g *downloadGuard) findReasonToKeep(name string) string {
	const advice = "; `weir job download` fetches the build's version"
	file := filepath.Join(g.destination, filepath.FromSlash(name))
	inTree, _ := filepath.Rel(g.dir, file) // on failure, it was not uploaded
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

// hasChangedSinceStart is for a file that weir has never read, such as an ignored one.
func (g *downloadGuard) hasChangedSinceStart(file string) bool {
	now, err := os.Lstat(file)
	if err != nil {
		return false
	}
	// The download itself changes a file's change time when it replaces another name of that file.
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
