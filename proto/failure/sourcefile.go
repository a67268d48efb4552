package failure

import (
	"bytes"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirbuild/weir/proto/pb"
)

const maxEnteredDirs = 256

// dirMessage matches what make, ninja and dune say when they change the directory.
var dirMessage = re("^(?:\\S+: )?(Entering|Leaving) directory [`'‘](.*)['’]$")

// enteredDirs are the directories that build tools have entered and not left, the latest last.
type enteredDirs []string

func (d *enteredDirs) addLine(text []byte) {
	if !bytes.Contains(text, []byte("ing directory ")) {
		return
	}
	m := dirMessage.FindSubmatch(text)
	if m == nil {
		return
	}
	dir := string(m[2])
	if string(m[1]) == "Entering" {
		*d = append((*d)[max(len(*d)-maxEnteredDirs, 0):], dir)
		return
	}
	for i, entered := range slices.Backward(*d) { // a parallel make leaves them in any order
		if entered == dir {
			*d = slices.Delete(*d, i, i+1)
			return
		}
	}
}

func (d enteredDirs) current() string {
	if len(d) == 0 {
		return ""
	}
	return d[len(d)-1]
}

// RepositoryFile returns the path of the excerpt's file from the top of the job's checkout, or "" if it
// has none or lies outside. checkout is a copy of the job's source, and may be nil.
func (e Excerpt) RepositoryFile(spec *pb.JobSpec, checkout fs.FS) string {
	file := e.File
	if file == "" {
		return ""
	}
	isGoTest := !path.IsAbs(file) && (e.goPackage != "" || e.goDir != "")
	if isGoTest {
		file = "." // resolve the directory in which go test ran; findGoFile adds the file
	}
	// ninja may name a relative directory, and never reports leaving it. So a relative directory is
	// applied only to files that start with "../".
	if !path.IsAbs(file) && (path.IsAbs(e.dir) || strings.HasPrefix(file, "../")) {
		file = path.Join(e.dir, file)
	}
	inside := true
	switch {
	case !path.IsAbs(file):
		// at most one of the two directories is set
		file = path.Join(spec.GetCommand().GetDir(), spec.GetSandbox().GetCommand().GetDir(), file)
	case spec.GetSandbox() != nil:
		file, inside = strings.CutPrefix(path.Clean(file)+"/", "/workspace/")
	case spec.GetCommand() != nil:
		_, file, inside = strings.Cut(path.Clean(file)+"/", "/checkout/")
	}
	if isGoTest {
		file = e.findGoFile(spec.GetGit().GetUrl(), file, checkout)
	}
	if !inside || path.IsAbs(file) || !filepath.IsLocal(file) {
		return ""
	}
	return path.Clean(file)
}
