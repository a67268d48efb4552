package cli

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/weirbuild/weir/cli/internal/upload"
	"github.com/weirbuild/weir/proto/bundle"
)

func (t *workingTree) rememberUpload(s *bundle.Selection) { t.uploaded = s.Entries }

func (t *workingTree) findUploaded(name string) (bundle.Entry, bool) {
	i, found := slices.BinarySearchFunc(t.uploaded, name, func(e bundle.Entry, name string) int { return bundle.CompareNames(e.Name, name) })
	if !found {
		return bundle.Entry{}, false
	}
	return t.uploaded[i], true
}

// protectWork returns the options for a download into a directory in which the user went on working
// while the build ran.
func (t *workingTree) protectWork(dir string) bundle.UnpackOptions {
	dir = resolveDestination(dir)
	// The download itself changes a file's change time when it replaces another name of that file.
	replaceable := map[string]fs.FileInfo{}
	return bundle.UnpackOptions{KeepLocal: true, NewestTime: t.chooseArtifactTime(), Skip: func(name string) string {
		file := filepath.Join(dir, filepath.FromSlash(name))
		now, err := os.Lstat(file)
		if before, ok := replaceable[name]; ok && err == nil && isSameVersion(before, now) {
			return ""
		}
		reason := t.findReasonToKeep(file)
		if reason == "" && err == nil {
			replaceable[name] = now
		}
		return reason
	}}
}

// resolveDestination returns the absolute path of a download's directory, to compare it with the working tree's.
func resolveDestination(dir string) string {
	resolved, err := upload.ResolveDir(dir)
	if parent := filepath.Dir(dir); err != nil && parent != dir { // the download makes it
		return filepath.Join(resolveDestination(parent), filepath.Base(dir))
	}
	return resolved
}

func isSameVersion(a, b fs.FileInfo) bool {
	return os.SameFile(a, b) && a.ModTime().Equal(b.ModTime()) && a.Size() == b.Size()
}

// findReasonToKeep returns why the build's copy of a file would undo the user's work, or "".
func (t *workingTree) findReasonToKeep(file string) string {
	const advice = "; `weir job download` fetches the build's version"
	inTree, _ := filepath.Rel(t.top, file) // on failure, it was not uploaded
	before, wasUploaded := t.findUploaded(filepath.ToSlash(inTree))
	switch now, err := os.Lstat(file); {
	case wasUploaded && (err != nil || hasChanged(before, now)):
		return "you have changed it since the upload" + advice
	case !wasUploaded && err == nil && readChangeTime(file, now).After(t.startedAt):
		return "it was created or changed here while the build ran" + advice
	}
	return ""
}

func hasChanged(before bundle.Entry, now fs.FileInfo) bool {
	return !now.ModTime().Equal(before.ModTime) || before.Type == bundle.File && now.Size() != before.Size
}

// chooseArtifactTime returns the latest time that an artifact may have. It is before every edit that the
// build has not seen, so that a local make does not take the artifact for up to date.
func (t *workingTree) chooseArtifactTime() time.Time {
	newest := time.Now()
	keepBefore := func(edit time.Time) {
		newest = slices.MinFunc([]time.Time{newest, t.startedAt, edit.Add(-time.Millisecond)}, time.Time.Compare)
	}
	if top, err := os.Stat(t.top); err == nil && top.ModTime().After(t.startedAt) { // it has a new file, or one less
		keepBefore(top.ModTime())
	}
	for _, before := range t.uploaded {
		// A deleted file shows in the time of its directory.
		if now, err := os.Lstat(filepath.Join(t.top, filepath.FromSlash(before.Name))); err == nil && hasChanged(before, now) {
			keepBefore(now.ModTime())
		}
	}
	return newest
}

// protectSources extends the option Skip of a download into dir, so that it replaces no uploaded file.
func (t *workingTree) protectSources(dir string, skip func(name string) string) func(name string) string {
	dir = resolveDestination(dir)
	wasAsked := map[string]bool{} // the second question is only about a file that differs
	return func(name string) string {
		inTree, _ := filepath.Rel(t.top, filepath.Join(dir, filepath.FromSlash(name)))
		if _, isSource := t.findUploaded(filepath.ToSlash(inTree)); isSource && wasAsked[name] {
			return "it is one of your sources, which an artifact does not replace; `weir job download` fetches the command's version"
		}
		wasAsked[name] = true
		return skip(name)
	}
}
